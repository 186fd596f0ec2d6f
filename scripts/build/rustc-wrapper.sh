#!/bin/sh
# Before Rust 1.96.1, this optimisation can delete a comparison whose result is still used (rust-lang/rust#158206).
# Only an unstable flag turns it off. Remove this, and the check in proto/build.rs, when `rust-version` names a
# fixed compiler.
case " $* " in
*" opt-level="*)
    export RUSTC_BOOTSTRAP=1
    set -- "$@" -Zmir-enable-passes=-SimplifyComparisonIntegral
    ;;
esac

# Cargo applies a package's optimisation level to its unit tests too. Optimised, they take five times as long to compile,
# so in the profile `long` this turns optimisation off for them, and debug assertions on.
case " $* " in
*" --test "*"/long/deps "*) exec "$@" -Copt-level=0 -Cdebug-assertions=on -Ccodegen-units=16 ;;
*) exec "$@" ;;
esac
