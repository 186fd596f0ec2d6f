//! Links the RocksDB that `scripts/build/rocksdb.sh` chooses, so that `make` and plain `cargo` build the same thing.
//!
//! Cargo does not pass an rpath on to dependents, so every package that links RocksDB uses this build script.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

pub(crate) fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-env-changed=ROCKSDB_LIB_DIR");
    // `cargo install --git` does not read .cargo/config.toml. Then librocksdb-sys compiles RocksDB itself.
    if env::var_os("ROCKSDB_LIB_DIR").is_none() {
        return Ok(());
    }
    // The packages that share this file are at different depths.
    let package = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?);
    let mut candidates = package
        .ancestors()
        .map(|directory| directory.join("scripts/build"));
    let scripts = candidates
        .find(|path| path.join("rocksdb.sh").exists())
        .ok_or("rocksdb.sh not found")?;
    let mut script = Command::new(scripts.join("rocksdb.sh"));
    let output = script
        .arg(env::var("PROFILE")?)
        .stderr(Stdio::inherit())
        .output()?;
    if !output.status.success() {
        return Err("no usable RocksDB: see the messages above".into());
    }
    let library = PathBuf::from(String::from_utf8(output.stdout)?.trim_end());
    let (directory, name) = library
        .parent()
        .zip(library.file_name())
        .ok_or("rocksdb.sh printed no path")?;
    println!("cargo:rerun-if-env-changed=PKG_CONFIG_PATH");
    for file in ["rocksdb.sh", "rocksdb-compile.sh", "rocksdb-crc32c.cc"] {
        println!("cargo:rerun-if-changed={}", scripts.join(file).display());
    }

    // The linker searches OUT_DIR first, so it cannot pick up a library that the script has rejected.
    let search = Path::new(&env::var("OUT_DIR")?).join("lib");
    if search.exists() {
        fs::remove_dir_all(&search)?;
    }
    fs::create_dir(&search)?;
    std::os::unix::fs::symlink(&library, search.join(name))?;
    println!("cargo:rustc-link-search=native={}", search.display());
    println!("cargo:rerun-if-changed={}", library.display());
    if name == "librocksdb.so" {
        println!("cargo:rustc-link-arg=-Wl,-rpath,{}", directory.display());
    } else {
        // GNU ld needs this archive before LZ4's.
        println!("cargo:rustc-link-lib=static:-bundle=rocksdb");
    }
    Ok(())
}
