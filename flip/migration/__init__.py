"""The way from keepalived or vippy: `flip import` and `flip cutover`."""
