"""The ways in which a report leaves the host: by mail, chat, pager, webhook or program."""
