#!/bin/sh
# `cargo demo`: types the README's first commands for the program in $1, and shows what they print.
# It uses a temporary directory and free ports of loopback, and leaves nothing behind.
set -eu

# Settings of the environment could send the demo's records to a real store, or its requests to a proxy.
for name in $(env | sed -n 's/^\(LOGHOLD_[A-Z0-9_]*\)=.*/\1/p'); do unset "$name"; done
unset http_proxy HTTP_PROXY all_proxy ALL_PROXY

program=$(realpath "$1")
place=$(mktemp -d "${TMPDIR:-/tmp}/loghold-demo-XXXXXX")
place=$(realpath "$place")
daemon=

leave() {
    if [ -n "$daemon" ]; then
        kill "$daemon" 2>/dev/null || true
        wait "$daemon" || true
    fi
    rm -rf "$place"
}
trap leave EXIT
trap 'exit 1' HUP INT PIPE TERM

loghold() { "$program" "$@"; }

say() { printf '\n'; printf '# %s\n' "$@"; }

# Shows a command, and runs the very text that it has shown.
show() {
    printf '$ %s\n' "$1"
    printed=$(eval "$1" 2>&1) || { printf '%s\n' "$printed" >&2; exit 1; }
    [ -z "$printed" ] || printf '%s\n' "$printed"
}

curl() { command curl --disable --silent --show-error --fail "$@"; }

send() {
    if env curl --version >/dev/null 2>&1; then
        show "curl -d '$1' $LOGHOLD_HTTP/v1/streams/orders/records"
    else
        show "echo '$1' | loghold append orders"
    fi
}

cd "$place"
printf '%s\n' '{"page":"/","ms":12}' '{"page":"/cart","ms":48}' '{"page":"/","ms":9}' | gzip > clicks.json.gz

echo '# The daemon needs only a directory. Port 0 chooses a free port in place of 9000 and 9700.'
echo '$ loghold serve ./data --s3 0 --http 0 --kafka off &'
mkfifo addresses
"$program" serve ./data --s3 0 --http 0 --kafka off > addresses 2> serve.log &
daemon=$!
# The daemon prints its addresses when it listens. The pipe stays open for as long as it runs.
exec 3< addresses
while read -r role address <&3; do
    printf '%-10s %s\n' "$role" "$address"
    [ "$role" != operators ] || { export LOGHOLD_HTTP="${address#http://}"; break; }
done
[ -n "${LOGHOLD_HTTP:-}" ] || { cat serve.log >&2; exit 1; }
echo "\$ export LOGHOLD_HTTP=$LOGHOLD_HTTP"

say 'The first record makes a stream and its table. It is on the disk when the answer comes.'
send '{"id":7,"total":19.99}'
show 'loghold append clicks clicks.json.gz'

say 'The daemon answers SQL by itself, with every record that it has acknowledged.'
show "loghold query 'SELECT count(*), sum(total) FROM orders'"

say 'Records change. New keys become columns, and a value that fits no column stays in its row.'
send '{"id":8,"total":5,"customer":{"city":"Oslo"},"kilos":2}'
send '{"id":9,"total":"n/a","kilos":0.5}'
show 'loghold stream show orders'
show "loghold query 'SELECT id, total, customer.city, kilos, _rest FROM orders'"

say 'The demo stops its daemon and removes its directory. docs/guide.md continues from here.'
