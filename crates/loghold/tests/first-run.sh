#!/bin/sh
# `cargo demo`: runs the README's first commands with the program in $1, and then a worker that downloads a chunk.
# It uses a temporary directory and free loopback ports, and leaves nothing behind.
set -eu

# Environment variables could send the demo's records to a real store, or its requests to a proxy.
for name in $(env | sed -n 's/^\(LOGHOLD_[A-Z0-9_]*\)=.*/\1/p'); do unset "$name"; done
unset http_proxy HTTP_PROXY all_proxy ALL_PROXY

program=$(realpath "$1")
place=$(mktemp -d "${TMPDIR:-/tmp}/loghold-demo-XXXXXX")
place=$(realpath "$place")
server=

leave() {
    if [ -n "$server" ]; then
        kill "$server" 2>/dev/null || true
        wait "$server" || true
    fi
    rm -rf "$place"
}
trap leave EXIT
trap 'exit 1' HUP INT PIPE TERM

loghold() { "$program" "$@"; }

say() { printf '\n'; printf '# %s\n' "$@"; }

# Shows a command, and runs exactly that text. Ids of 64 hex digits are shortened in its output.
show() {
    printf '$ %s\n' "$1"
    printed=$(eval "$1" 2>&1) || { printf '%s\n' "$printed" >&2; exit 1; }
    [ -z "$printed" ] || printf '%s\n' "$printed" | sed -E 's/(0x[0-9a-f]{8})[0-9a-f]{56}/\1…/g'
}

curl() { command curl --disable --silent --show-error --fail "$@"; }

send() {
    if env curl --version >/dev/null 2>&1; then
        show "curl -d '$1' $LOGHOLD_HTTP/v1/streams/orders/records"
    else
        show "echo '$1' | loghold append orders"
    fi
}

# Polls until the stream has no unsealed records. The interval between two polls is the runtime of the command.
wait_until_sealed() {
    polls=0
    until [ "$(loghold stream show "$1" | sed -n 's/^unsealed  *//p')" = 0 ]; do
        polls=$((polls + 1))
        [ "$polls" -lt 2000 ] || { echo "error: $1 was not sealed" >&2; cat serve.log >&2; exit 1; }
    done
}

cd "$place"
printf '%s\n' '{"page":"/","ms":12}' '{"page":"/cart","ms":48}' '{"page":"/","ms":9}' | gzip > clicks.json.gz

echo '# The server needs only a directory. Port 0 selects a free port instead of 9000 and 9700.'
echo '$ loghold serve ./data --s3 0 --http 0 --kafka off &'
mkfifo addresses
"$program" serve ./data --s3 0 --http 0 --kafka off > addresses 2> serve.log &
server=$!
# The server prints its addresses once it is listening. The pipe stays open while it runs.
exec 3< addresses
read -r http <&3 && read -r catalog <&3 || { cat serve.log >&2; exit 1; }
printf '%s\n' "$http" "$catalog"
export LOGHOLD_HTTP="${http##*http://}"
echo "\$ export LOGHOLD_HTTP=$LOGHOLD_HTTP"

say 'The first record creates a stream and its table. The response follows the fsync of the log (WAL).'
send '{"id":7,"total":19.99}'
show 'loghold append clicks clicks.json.gz'

say 'The server runs SQL itself. A query sees every acknowledged record.'
show "loghold query 'SELECT count(*), sum(total) FROM orders'"

say 'The schema evolves: new keys become columns, and a value of the wrong type is kept in _rest.'
send '{"id":8,"total":5,"customer":{"city":"Oslo"},"kilos":2}'
send '{"id":9,"total":"n/a","kilos":0.5}'
show 'loghold stream show orders'
show "loghold query 'SELECT id, total, customer.city, kilos, _rest FROM orders'"

say 'The server seals (flushes) the log into Parquet chunks, by default every minute.'
show 'loghold stream set orders seal-after=1s'
wait_until_sealed orders

say 'A worker downloads the chunk with the data manager, and finds it by block number.' \
    'Each record is one block, so the three orders are blocks 0 to 2.'
show 'loghold apply --data-dir worker --from ./data/store/default/orders'
show 'loghold chunk find --data-dir worker orders 2'

say 'The demo stops its server and removes its directory. Continue with docs/guide.md.'
