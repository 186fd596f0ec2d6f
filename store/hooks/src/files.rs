//! Reads the files that hold secrets and certificates.

use std::io::Read;
use std::path::Path;

use leasehold_proto_grpc::tls::pem_text;

const FILE_LEN_MAX: u64 = 1 << 20;

/// The file's text as UTF-8, without a byte order mark.
pub(crate) fn read(file: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    match std::fs::File::open(file)
        .and_then(|opened| opened.take(FILE_LEN_MAX + 1).read_to_end(&mut bytes))
    {
        Err(error) => Err(format!("cannot read {}: {error}", file.display())),
        Ok(len) if len as u64 > FILE_LEN_MAX => Err(format!(
            "{} is larger than 1 MiB; check the path",
            file.display()
        )),
        Ok(_) => Ok(pem_text(bytes)),
    }
}
