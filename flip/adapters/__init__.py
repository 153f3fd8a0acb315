"""Released signatures on top of the current code. Only `flip.released` refers to this package.

flip itself never calls this code; it keeps programs working that use the Python names of earlier
releases. The import hook in `flip.moved` installs it as the tables in `flip.released` say:

An entry of `MEMBERS` provides a name that no longer exists. An entry of `SIGNATURES` is called in
place of a current function when the arguments fit only the released signature. An entry of
`DECORATED` wraps a current function.

A plain function whose first parameter is `self` therefore runs as a method of that class, and may
use its private attributes. Parameter names are part of the released interface.
"""
