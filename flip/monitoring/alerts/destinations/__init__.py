"""The ways in which a report leaves the host: by mail, to a webhook, or through a program."""
