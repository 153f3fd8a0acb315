"""The fuzzer's seed corpus: valid clusters, and words to insert into them."""

_PAIR = """\
! The edge routers.
global_defs {
    router_id %(name)s
    script_user nobody
    vrrp_garp_master_refresh 60
    notification_email { ops@example.com }
    notification_email_from lb@example.com
    smtp_server 127.0.0.1 2525
    smtp_alert
}
vrrp_script proxy {
    script "sh -c 'exit 0'"
    interval 2
    weight -20
    rise 2
    fall 3
}
vrrp_script port { script "</dev/tcp/127.0.0.1/80" }
vrrp_track_process web {
    process nginx
    weight 5
}
vrrp_sync_group edge {
    group {
        outside
        inside
    }
    sync_group_tracking_weight
    notify "true group"
}
vrrp_instance outside {
    state %(state)s
    interface wan0
    virtual_router_id 7
    priority %(priority)d
    advert_int 0.5
    unicast_src_ip %(own)s
    unicast_peer { %(peer)s }
    authentication {
        auth_type PASS
        auth_pass example
    }
    virtual_ipaddress {
        203.0.113.10/24 dev wan0 label wan0:edge
        203.0.113.11
    }
    virtual_ipaddress_excluded { 2001:db8::10/64 }
    virtual_routes {
        default via 203.0.113.1 dev wan0 table 7
        blackhole 10.9.0.0/16
    }
    virtual_rules { from 203.0.113.10 table 7 }
    track_script {
        proxy
        port
    }
    track_interface { lan1 weight 10 }
    notify_master "true 'now master'" nobody
    notify_stop true
}
vrrp_instance inside {
    interface lan0
    use_vmac
    virtual_router_id 8
    priority %(priority)d
    preempt_delay 30
    track_process { web }
    virtual_ipaddress { 10.8.0.1/16 }
}
virtual_server 203.0.113.10 80 {
    real_server 10.8.0.5 80 { weight 1 }
}
"""
_RED = {"name": "red", "state": "MASTER", "priority": 110}
_BLUE = {"name": "blue", "state": "BACKUP", "priority": 100}
_SHARED = """\
@red $PRIORITY=200
@blue $PRIORITY=100
$INSTANCE= \\
vrrp_instance site${N} { \\
    @red interface lan${N} \\
    @^red interface em${N} \\
    virtual_router_id $N \\
    priority $PRIORITY \\
    nopreempt \\
    virtual_ipaddress { \\
        ~LST(HOST, 1, 2) 10.${N}.0.${HOST}/24 \\
    } \\
}
~SEQ(N, 1, 2) $INSTANCE
"""
_SMALL = """\
vrrp_instance one {
    interface lan0
    virtual_router_id 1
    virtual_ipaddress {
        10.1.0.1
    }
}
"""
_VIPPY = """\
{ chat: "239.0.0.7:4000", secret: 'example', version: 2,
  nodes: [ "red", "blue" ],
  vips: [
    [ { interface: "net0", ip: "10.0.0.10/24" } ],
    [ 'blue', { interface: "net0", ip: "10.0.0.11" }, { interface: "net0", ip: "10.0.0.12" } ],
    [ 'red', { interface: "net0", ip: "10.0.0.13" }, { interface: "net1", ip: "10.0.1.1/24" } ],
  ],
  interval: 0.5 , mature: 5 , stale: 3 ,
  notify: [ "arp-cache" ], plugins: [ "ping.js" ],
  logging: { driver: "console", mask: { err: true, info: false } }
}
"""

_OWN, _PEER = "198.51.100.1", "198.51.100.2"
_FIRST = _PAIR % (_RED | {"own": _OWN, "peer": _PEER})
_SECOND = _PAIR % (_BLUE | {"own": _PEER, "peer": _OWN})

# Each cluster has the files of the command line, and then the file "part", which they may include.
CLUSTERS = [
    tuple(text.encode() for text in texts)
    for texts in (
        (_FIRST, _SECOND, ""),
        (_FIRST, _SMALL),
        (_SHARED, ""),
        (_SMALL, _SMALL, ""),
        ("include p[a]r*\n", _SMALL),
        (_VIPPY, ""),
        (_VIPPY, _VIPPY, ""),
    )
]
NODES = ["--node", f"red={_OWN}", "--node", f"blue={_PEER}"]
WITNESS = ["--witness", "198.51.100.254"]
FLAGS = [
    *([NODES + WITNESS] * 5),
    [],
    WITNESS,
    [*NODES, "--arbiter", "judge=198.51.100.3"],
    [*NODES, "--node", "green=198.51.100.3"],
    ["--node", "red=127.0.0.1", "--node", "blue=127.0.0.2", *WITNESS],  # red is this host
]
WORDS = [
    *(
        b"{",
        b"}",
        b"[",
        b"]",
        b",",
        b":",
        b'"',
        b"'",
        b'""',
        b"\\",
        b"#",
        b"!",
        b"/*",
        b"*/",
        b"//",
    ),
    *(b"\n", b"\r", b"\0", b"\x1b", b"\xff", b"\xef\xbb\xbf", "é主\u2028\u0663\u00b2".encode()),
    *(b"\\x00", b"\\xff", b"\\\\n", b"\\ud800", b"{{ a }}", b"<<<<<<< ", b"$N", b"${N}", b"$N="),
    *(b"@red ", b"@^red ", b"@green ", b"~SEQ(N, 300) ", b"${_PWD}", b"$_INSTANCE", b"null"),
    *b"0 -1 1 254 255 256 0.001 1e9 1e999 nan inf 0x10 1_0 86400 99999999999999999999".split(),
    *b"0.0.0.0 :: ::1 fe80::1%lan0 ::ffff:10.0.0.1 224.0.0.18 10.0.0.1/0 10.0.0.1/33".split(),
    *(_OWN.encode(), _PEER.encode(), b"a" * 70, b"a/b", b"..", b'" a"', b"00:00:5e:00:01:"),
    *b"dev label brd scope via src table metric weight reverse no_track inet6 MASTER off".split(),
]
LINES = b"""\
include part
includea {part,*.conf}
nopreempt
dont_track_primary
use_vmac edge0 02:00:00:00:00
use_vmac_addr
vmac_prefix v
vrrp_strict
strict_mode off
no_accept
default_interface lan2
vrrp_rt_priority 10
garp_master_delay 10
garp_master_refresh 5
down_timer_adverts 5
mcast_src_ip 2001:db8::1
timeout 3
user nobody nogroup
full_command
param_match partial
script "killall -0 nginx | tee"
notify_fault "true fault"
track_file { maintenance }
static_ipaddress { 10.7.0.1/24 }
vrrp_instance spare { virtual_router_id 9 }""".splitlines()
