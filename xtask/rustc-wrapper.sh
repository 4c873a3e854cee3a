#!/usr/bin/env bash
# Compiles test executables and examples without optimization, which would take most of the build.
# The libraries that they link and the programs that they start stay optimized. Cargo's profiles
# cannot tell the targets of one package apart.
# Bash, because dash drops variables with a hyphen, such as CARGO_BIN_EXE_flin-node.
case " $* " in
*" --test "* | *" --out-dir "*"/examples "*) exec "$@" -C opt-level=0 ;;
*) exec "$@" ;;
esac
