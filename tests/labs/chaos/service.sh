#!/bin/bash
# The service of a host, as its hooks and its checks. It runs in the lab's directory.
# It counts as running from the start of `alive` to the end of `down`.
# With the argument "beside", its data point is a VIP, which it expects at its start and its stop.

running=$FLIP_NODE.running-$FLIP_DATUM
verb=holds
[ "$1" != beside ] || verb=serves

log() {
    echo "${EPOCHREALTIME/,/.} $1 $2 $FLIP_DATUM" >>"$FLIP_NODE.service"
}

expect_vip() {
    if [ $verb = serves ] && [ -z "$(ip -o address show dev eth0 to "$FLIP_DATUM")" ]; then
        log + "$1"
        log - "$1"
    fi
}

case $FLIP_EVENT in
alive)
    [ -s "$running" ] || expect_vip bare_start
    [ ! -e "late-$FLIP_DATUM" ] || sleep 3 # long enough to notice a command that does not wait
    log + $verb
    echo yes >"$running"
    ;;
down)
    # With `vip_first`, a `down` also precedes the start; the delay is meant for the real stop.
    if [ -s "$running" ] && [ -e "$FLIP_NODE.slow-$FLIP_DATUM" ]; then
        log + stopping
        sleep "$(<"$FLIP_NODE.slow-$FLIP_DATUM")"
        rm -f "$FLIP_NODE.slow-$FLIP_DATUM"
    fi
    sleep 0.3 # long enough to notice a next owner that does not wait
    [ ! -s "$running" ] || expect_vip bare_stop
    : >"$running"
    log - $verb
    log - stopping
    ;;
check)
    if [ -z "$FLIP_SYSTEM" ]; then # the shared health check
        [ ! -e "$FLIP_NODE.unhealthy" ]
        exit
    fi
    case $(<"$FLIP_NODE.role") in
    primary | stale) exit 0 ;;
    standby) exit 10 ;;
    *) exit 1 ;;
    esac
    ;;
esac
