"""Converts keepalived and vippy configurations for `flip import`; nothing in them is executed.

`keepalived.conversion` and `vippy` each produce a `model.Conversion`, which `report` prints. The
`source*` and `syntax*` modules read the files. `shell` and the `script_*` modules analyse the
scripts that a keepalived file names.
"""
