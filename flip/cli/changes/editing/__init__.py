"""``flip edit``: change the committed configuration in the user's editor.

The user edits a copy, whose base is that file as flip wrote it. Only their difference is proposed,
so that changes that others commit in the meantime are kept.

- `command`: the options.
- `dialogue`: the steps from the editor to the commit.
- `draft`: the private directory that keeps the copy and its base until the edit is committed.
- `content`: what the copy shows, and what the user may write into it.
- `conflicts`: the merge with concurrent changes.
- `terminal`: the editor, the questions and the signals.
"""
