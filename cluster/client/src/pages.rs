//! Reads leases page by page, all at one revision.

use leasehold_proto::v1;
use tonic::Response;

use super::access::StoreAccess;
use super::error::AdminError;

const PAGE_SIZE: u32 = 5000;

/// A cursor over a lease list.
pub struct Pages {
    access: StoreAccess,
    /// `None` after the last page.
    request: Option<v1::PageLeasesRequest>,
}

impl Pages {
    /// Returns the next page, or `None` after the last.
    ///
    /// Fails like [`StoreAccess::call`]. A listing cannot resume on another node.
    pub async fn next(&mut self) -> Result<Option<v1::PageLeasesAnswer>, AdminError> {
        let Some(request) = self.request.take() else {
            return Ok(None);
        };

        let selection = request.selection.clone().unwrap_or_default();
        let page = self.access.call(async |mut store| {
            if selection.duid.is_empty() && selection.mac.is_empty() {
                return store.page_leases(request.clone()).await;
            }

            // A single client has few leases, and should not queue behind other listings.
            let mut stream = store.list_leases(selection.clone()).await?.into_inner();
            let mut leases = Vec::new();
            while let Some(lease) = stream.message().await? {
                leases.push(lease);
            }
            Ok(Response::new(v1::PageLeasesAnswer {
                total: leases.len() as u64,
                leases,
                ..Default::default()
            }))
        });
        let page = page.await?;

        if !page.next_page_token.is_empty() {
            self.request = Some(v1::PageLeasesRequest {
                page_token: page.next_page_token.clone(),
                ..request
            });
        }
        Ok(Some(page))
    }
}

impl StoreAccess {
    /// Lists the selected leases one page at a time.
    #[must_use]
    pub fn pages(&self, selection: &v1::ListLeasesRequest) -> Pages {
        let request = v1::PageLeasesRequest {
            selection: Some(selection.clone()),
            page_size: PAGE_SIZE,
            page_token: Vec::new(),
        };
        Pages {
            access: self.sticky(),
            request: Some(request),
        }
    }

    /// Returns all selected leases, restarting once if the listing is interrupted. Fails like [`StoreAccess::call`].
    pub async fn leases(
        &self,
        selection: &v1::ListLeasesRequest,
    ) -> Result<Vec<v1::LeaseInfo>, AdminError> {
        let mut pages = self.pages(selection);
        let mut leases = Vec::new();
        let mut is_retry = false;

        loop {
            match pages.next().await {
                Ok(Some(page)) => leases.extend(page.leases),
                Ok(None) => return Ok(leases),
                Err(_) if !is_retry && !leases.is_empty() => {
                    pages = self.pages(selection);
                    leases.clear();
                    is_retry = true;
                }
                Err(error) => return Err(error),
            }
        }
    }
}
