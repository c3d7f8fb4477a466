# shellcheck shell=sh
# The Node.js 26 that `npm ci` installs needs libatomic.so.1, which slim Debian images lack. Source this file from the
# repository root.
export LD_LIBRARY_PATH="$PWD/native${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}"
