//! Calls an RPC by its descriptor.

use axum::http::uri::PathAndQuery;
use leasehold_client::StoreAccess;
use leasehold_client::json::DESCRIPTORS;
use leasehold_proto_grpc::feed::CHUNK_LEN_MAX;
use prost::Message;
use prost_reflect::{DynamicMessage, MessageDescriptor, MethodDescriptor};
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::{Request, Response, Status, Streaming};

use crate::problem::Problem;

/// Looks up an RPC such as `Admin/Status`.
pub(super) fn method(name: &str) -> Option<MethodDescriptor> {
    let (service, method) = name.split_once('/')?;
    let service = DESCRIPTORS.get_service_by_name(&format!("leasehold.v1.{service}"))?;
    service.methods().find(|found| found.name() == method)
}

/// Returns the first response and the stream of the others. Waiting for the first one lets a stream that fails at once
/// become an HTTP error.
pub(super) async fn send(
    access: &StoreAccess,
    method: &MethodDescriptor,
    request: &DynamicMessage,
) -> Result<(DynamicMessage, Streaming<DynamicMessage>), Problem> {
    let path = format!("/{}/{}", method.parent_service().full_name(), method.name());
    let path = PathAndQuery::try_from(path).map_err(Problem::internal)?;

    let call = access.call_on(async |channel| {
        let mut client = Grpc::new(channel).max_decoding_message_size(CHUNK_LEN_MAX);
        client
            .ready()
            .await
            .map_err(|error| Status::unavailable(error.to_string()))?;

        let request = Request::new(request.clone());
        let codec = DynamicCodec(method.output());
        let mut rest = client
            .server_streaming(request, path.clone(), codec)
            .await?
            .into_inner();

        let first = rest
            .message()
            .await?
            .ok_or_else(|| Status::unknown("the node sent no response"))?;
        if !method.is_server_streaming() {
            rest.trailers().await?;
        }
        Ok(Response::new((first, rest)))
    });
    Ok(call.await?)
}

/// Decodes responses of this type.
#[derive(Clone)]
struct DynamicCodec(MessageDescriptor);

impl Codec for DynamicCodec {
    type Encode = DynamicMessage;
    type Decode = DynamicMessage;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        self.clone()
    }

    fn decoder(&mut self) -> Self {
        self.clone()
    }
}

impl Encoder for DynamicCodec {
    type Item = DynamicMessage;
    type Error = Status;

    fn encode(
        &mut self,
        message: DynamicMessage,
        buffer: &mut EncodeBuf<'_>,
    ) -> Result<(), Status> {
        message
            .encode(buffer)
            .map_err(|error| Status::internal(error.to_string()))
    }
}

impl Decoder for DynamicCodec {
    type Item = DynamicMessage;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<DynamicMessage>, Status> {
        DynamicMessage::decode(self.0.clone(), buffer)
            .map(Some)
            .map_err(|error| Status::internal(error.to_string()))
    }
}
