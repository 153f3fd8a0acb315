"""A stand-in for the alarm registry."""


class Alarms(dict):
    """The messages of the active alarms, by code."""

    def set(self, code, message, system=None, action=None, *, detail=""):
        if message is None:
            self.pop(code, None)
        else:
            self[code] = message
