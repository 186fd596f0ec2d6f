//! Generates the gRPC clients and servers. The messages come from `leasehold-proto`.

use std::error::Error;
use std::fs;
use std::path::PathBuf;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=../proto");
    let mut files: Vec<PathBuf> = fs::read_dir("../proto/leasehold/v1")?
        .map(|entry| entry.map(|e| e.path()))
        .collect::<Result<_, _>>()?;
    files.retain(|path| path.extension().is_some_and(|e| e == "proto"));
    files.sort();
    tonic_prost_build::configure()
        .extern_path(".leasehold.v1", "::leasehold_proto::v1")
        .compile_fds(protox::compile(&files, ["../proto"])?)?;
    Ok(())
}
