"""A file with a marker wherever a secret may be, and seeded typing mistakes around the markers."""

import json
import random
import re

SECRET = "Zq8xTv4Kw"
PIN = 73914682
# Also a part of a marker, or one that has changed its case, as a host name does.
LEAK = re.compile(r"(?i)zq8x|8xtv|tv4kw|739146|914682")

_TOKEN = re.compile(r'"(?:[^"\\]|\\.)*"|\w+|\S')
_STRAY = [*"\"',:;=[]{}\\#@ \n\t\u201c\u201d\u00a0", "//", "/*"]
_NEAR = 60  # characters from a marker


def settings():
    """Return a valid file for the node "a"."""
    command = ["true", "--password", SECRET, f"--token={SECRET}"]
    parameters = {"password": SECRET, "pin": PIN, "id": SECRET, "tokens": [SECRET]}
    request = {"send": f"AUTH flip {SECRET}\r\n", "expect": f"+{SECRET}"}
    url = f"http://127.0.0.1:81/{SECRET}?token={SECRET}"
    webhook = url.replace("//", f"//flip:{SECRET}@")
    system = {
        "type": "failover",
        "alive": command,
        "down": ["sh", "-c", f"TOKEN='{SECRET}' true"],
        "data": ["x", {"id": "y", "config": {"password": SECRET}}],
        "config": {"login": parameters},
        "check": [
            {"name": "t", "tcp": "127.0.0.1:81", **request, "role": True, "standby": f"-{SECRET}"},
            {"name": "j", "tcp": "localhost:81", "send": json.dumps({"name": SECRET}) + "\n"},
            {"name": "h", "http": url, "host": "localhost"},
            {"name": "r", "run": command, "rise": 1},
        ],
        "verify": {"http": url},
        "on_acquire": ["true", url],
        "keepalived_notify": [{"name": "VI_1", "notify_master": command}],
    }
    server = {"ip": "127.0.0.1", "port": 2200, "systems": ["s"], "config": {"pin": PIN}}
    file = {
        "key": f"{SECRET} is the passphrase",
        "notify": command,
        "alert": {
            "mail": "root",
            "smtp": "127.0.0.1:81",
            "send": [f"ntfy://{SECRET}"],
            "webhook": webhook,
            "proxy": f"http://flip:{SECRET}@127.0.0.1:82",
            "run": command,
        },
        "servers": {"a": server | {"system_config": {"s": {"password": SECRET}}}},
        "cluster": {"config": {"password": SECRET}, "system": {"s": system}},
    }
    return json.loads(json.dumps(file))  # without shared lists


def mistyped(seed):
    """Return the text of the file with a mistake in a setting, in its notation, or in both."""
    chance = random.Random(seed)
    file = settings()
    in_setting, in_text = chance.choice([(1, 0), (1, 0), (0, 1), (0, 1), (0, 2), (1, 1)])
    if in_setting:
        chance.choice([_reshape, _rename, _add_credentials, _move_out])(file, chance)
    text = json.dumps(file, indent=chance.choice([None, 1]))
    if chance.random() < 0.2:
        text = text.replace(",\n", f", // was {SECRET}\n")
    for _ in range(in_text):
        marker = chance.choice([*LEAK.finditer(text)]).start()
        text = chance.choice([_mistype_character, _mistype_token])(text, marker, chance)
    return text


def _members(value):
    """Yield each object with each of its names, at any depth."""
    if isinstance(value, dict):
        for name, inner in value.items():
            yield value, name
            yield from _members(inner)
    elif isinstance(value, list):
        for inner in value:
            yield from _members(inner)


def _with_secret(file, chance):
    return chance.choice([(at, name) for at, name in _members(file) if LEAK.search(str(at[name]))])


def _reshape(file, chance):
    section, name = _with_secret(file, chance)
    value = section[name]
    forms = [[value], [value, value], {"value": value}, json.dumps(value), repr(value), PIN]
    if name in ("http", "expect", "standby", "data", "servers", "system"):
        forms = forms[:-1]  # a number there is no secret
    if isinstance(value, list) and name != "data":  # any string is the name of a data point
        line = chance.choice([" ", ",", "\t", "', '", ";"]).join(map(str, value))
        forms += [line, [line], [line, "-v"]]
    if isinstance(value, str):
        forms += [value * 200, f"{value}\0", f" {value}", value.partition("//")[2]]
    section[name] = chance.choice(forms)


def _rename(file, chance):
    """Misspell a name, or use that of a related setting."""
    section, name = _with_secret(file, chance)
    related = {
        "key": ["key_file"],
        "http": ["tcp", "run", "host", "server_name", "expect", "verify"],
        "run": ["tcp", "http", "standby"],
        "webhook": ["mail", "smtp", "from", "run", "url"],
        "send": ["expect", "run", "http"],
    }
    names = [name[1:], name.upper(), *related.get(name, ())]
    section[chance.choice(names)] = section.pop(name)


def _add_credentials(file, chance):
    """Write a password into an address, as other programs accept it."""
    names = ("tcp", "http", "host", "ip", "smtp")
    addresses = [(at, name) for at, name in _members(file) if name in names]
    section, name = chance.choice(addresses)
    scheme, slashes, rest = section[name].rpartition("//")
    before = [f"{SECRET}@", f"me:{SECRET}@", f"redis://:{SECRET}@", f"{SECRET}/x@", f"me:{PIN}#@"]
    after = [f",password={SECRET}", f" {SECRET}", f"/{SECRET}", f":{SECRET}", f";{SECRET}:0"]
    forms = [prefix + rest for prefix in before] + [rest + suffix for suffix in after]
    section[name] = scheme + slashes + chance.choice(forms)


def _move_out(file, chance):
    """Put a parameter into the wrong object, as a misplaced brace does."""
    section, _ = chance.choice([*_members(file)])
    section["password"] = chance.choice([SECRET, PIN, [SECRET], {"new": SECRET}])


def _near(pattern, text, marker, chance):
    matches = sorted(re.finditer(pattern, text), key=lambda match: abs(match.start() - marker))
    near = [match for match in matches if abs(match.start() - marker) < _NEAR]
    return chance.choice(near or matches[:1])


def _mistype_character(text, marker, chance):
    match = _near(r"[^\w\s]", text, marker, chance)
    stray = chance.choice(_STRAY)
    typed = chance.choice(["", "", stray, stray + match[0], match[0] + stray])
    return text[: match.start()] + typed + text[match.end() :]


def _mistype_token(text, marker, chance):
    match = _near(_TOKEN, text, marker, chance)
    bare = match[0].strip('"')
    unescaped = match[0].replace("\\", "")
    forms = ["", bare, f"0{bare}", f"'{bare}'", f"\u201c{bare}\u201d", unescaped, match[0] * 2]
    rest = text[match.end() :] if chance.random() < 0.9 else ""
    return text[: match.start()] + chance.choice(forms) + rest
