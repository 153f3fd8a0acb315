"""The tables of the manual that are generated from the code.

They list the settings, alarms, events, JSON fields and metrics. setup.py generates them in an
environment without flip's libraries, so this package needs only the standard library. For the same
reason, it reads the source of a module that has other imports.
"""
