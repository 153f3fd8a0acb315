"""Completion of names in a shell, for the scripts in tools/completion.

Commands, options and files are completed by the static code that tools/manuals.py generates.
"""
