#!/bin/bash
# The service of a host, as its hooks and its checks. It runs in the lab's directory.
# It counts as running from the start of `alive` to the end of `down`.

log() {
    echo "${EPOCHREALTIME/,/.} $1 $2 $FLIP_DATUM" >>"$FLIP_NODE.service"
}

case $FLIP_EVENT in
alive)
    log + holds
    ;;
down)
    if [ -e "$FLIP_NODE.slow-$FLIP_DATUM" ]; then
        log + stopping
        sleep "$(<"$FLIP_NODE.slow-$FLIP_DATUM")"
        rm -f "$FLIP_NODE.slow-$FLIP_DATUM"
    fi
    sleep 0.3 # long enough to notice a next owner that does not wait
    log - holds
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
