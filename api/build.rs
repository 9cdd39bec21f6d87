//! Links the C files in `native/`, and the C++ library, into the binaries.

use std::env;
use std::error::Error;
use std::path::{Path, PathBuf};

const CPP_LIBRARY: &str = "libstdc++.a";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=native");
    let files = ["native/allocator.c", "native/arc4random.c"];
    for object in cc::Build::new().files(files).try_compile_intermediates()? {
        println!("cargo::rustc-link-arg-bins={}", object.display());
    }
    include_cpp_library()
}

/// The compiler's C++ library can be newer than that of the system or the image that runs the binary. The linker takes the static
/// one if it finds that first. Without a static one, the binary uses the shared library.
fn include_cpp_library() -> Result<(), Box<dyn Error>> {
    let mut compiler = cc::Build::new().cpp(true).try_get_compiler()?.to_command();
    let printed = compiler.arg(format!("-print-file-name={CPP_LIBRARY}")).output()?.stdout;
    let library = Path::new(str::from_utf8(&printed)?.trim_end());
    if library.is_absolute() {
        let directory = PathBuf::from(env::var("OUT_DIR")?).join("static");
        std::fs::create_dir_all(&directory)?;
        // Unlike a copy, this also replaces the file of an earlier run if the library is read-only.
        std::fs::write(directory.join(CPP_LIBRARY), std::fs::read(library)?)?;
        println!("cargo::rustc-link-search=native={}", directory.display());
    }
    Ok(())
}
