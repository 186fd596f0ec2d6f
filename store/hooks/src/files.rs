//! Reads the files that hold secrets and certificates.

use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;

use leasehold_proto_grpc::files::read_limited;
use leasehold_proto_grpc::text::{self, DecodeError};

const FILE_LEN_MAX: u64 = 1 << 20;

/// A secret that is not valid UTF-8 keeps its bytes, because they are what the other side compares.
pub(crate) fn read_secret(file: &Path) -> Result<Vec<u8>, String> {
    let bytes = read(file)?;
    let decoded = text::decode(&bytes).map_err(|error| not_text(file, &error))?;
    if decoded.is_lossy {
        return Ok(bytes);
    }
    Ok(decoded.text.into_owned().into_bytes())
}

/// Tolerates invalid UTF-8, which can be only in the remarks between the certificates.
pub(crate) fn read_pem(file: &Path) -> Result<String, String> {
    let bytes = read(file)?;
    let decoded = text::decode(&bytes).map_err(|error| not_text(file, &error))?;
    Ok(decoded.text.into_owned())
}

fn not_text(file: &Path, error: &DecodeError) -> String {
    format!("{}: {error}", file.display())
}

fn read(file: &Path) -> Result<Vec<u8>, String> {
    let read = File::open(file).and_then(|opened| read_limited(opened, FILE_LEN_MAX));
    read.map_err(|error| match error.kind() {
        ErrorKind::FileTooLarge => {
            format!("{} is larger than 1 MiB; check the path", file.display())
        }
        _ => format!("cannot read {}: {error}", file.display()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_in_latin_1_keeps_its_bytes() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, b"gr\xfcn").unwrap();
        assert_eq!(read_secret(file.path()).unwrap(), b"gr\xfcn");
    }
}
