#!/usr/bin/env bash
# Runs ruff on Python, mypy on Python outside of tests, and shellcheck on shell scripts, except on the files in older.txt.
# Installs the three tools into the cache.
set -euo pipefail

cd "$(dirname "$0")/../../.."

here=scripts/check/lint
tools=${LEDGERMQ_CACHE:-$HOME/.cache/ledgermq}/lint-tools

if ! cmp --silent "$here/requirements.txt" "$tools/installed"; then
  rm -rf "$tools"
  python3 -c 'import ensurepip' 2>/dev/null || scripts/install/apt.sh "for the linters" python3-venv
  python3 -m venv "$tools"
  "$tools/bin/pip" install --quiet --disable-pip-version-check --requirement "$here/requirements.txt"
  cp "$here/requirements.txt" "$tools/installed"
fi

files() {
  git ls-files --cached --others --exclude-standard "$1" | grep --invert-match --line-regexp --fixed-strings --file "$here/older.txt"
}

files '*.sh' | xargs "$tools/bin/shellcheck"
# E402 wants all imports first, but scripts extend their path before some of them.
files '*.py' | xargs "$tools/bin/ruff" check --no-cache --quiet --target-version py315 --line-length 140 --select E,F,W,B --ignore E402

# Directories have modules of the same name. A script imports its neighbours first, then those that it adds to its path.
sources=$(files '*.py' | grep --invert-match '/test_[^/]*$')
for directory in $(xargs dirname <<<"$sources" | sort -u); do
  path=$directory:interop:interop/kubernetes:scripts:scripts/check:api/clients/python
  grep "^$directory/[^/]*$" <<<"$sources" | MYPYPATH=$path xargs "$tools/bin/mypy" \
    --cache-dir "$tools/cache/$directory" --strict --allow-untyped-calls --follow-imports silent --ignore-missing-imports \
    --no-namespace-packages --no-error-summary
done
echo "ok    shellcheck, ruff and mypy"
