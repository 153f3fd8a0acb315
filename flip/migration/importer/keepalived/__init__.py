"""The meaning of keepalived's directives, and their conversion, by the rules of keepalived 2.2.

`conversion.convert` is the entry point. `reading` interprets each node's file, `matching` pairs the
instances of the nodes, and `nodes` finds the node of each file. `addressing`, `election`, `health`
and `scripts` then build each system. All of them record their decisions in a `Ledger`.
"""
