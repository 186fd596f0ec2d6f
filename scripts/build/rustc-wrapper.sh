#!/bin/sh
# Cargo applies a package's optimisation level to its unit tests too. Optimised, they take five times as long to compile,
# so in the profile `dev` this turns optimisation off for them, and debug assertions on.
case " $* " in
*" --test "*"/debug/build/"*) exec "$@" -Copt-level=0 -Cdebug-assertions=on -Ccodegen-units=16 ;;
*) exec "$@" ;;
esac
