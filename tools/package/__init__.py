"""Builds the .deb and the .rpm. The Makefile runs these modules in turn:

1. `interpreter` downloads the locked CPython.
2. `tree` fills a directory with all files of a package.
3. `deb` or `rpm` packs that directory.
"""
