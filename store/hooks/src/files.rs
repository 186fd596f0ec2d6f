//! Reads the files that hold secrets and certificates.

use std::fs::File;
use std::io::Read;
use std::path::Path;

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
    let mut bytes = Vec::new();
    match File::open(file).and_then(|opened| opened.take(FILE_LEN_MAX + 1).read_to_end(&mut bytes))
    {
        Err(error) => Err(format!("cannot read {}: {error}", file.display())),
        Ok(len) if len as u64 > FILE_LEN_MAX => Err(format!(
            "{} is larger than 1 MiB; check the path",
            file.display()
        )),
        Ok(_) => Ok(bytes),
    }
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
