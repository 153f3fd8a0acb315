"""Give a copy of flip a different version."""

import re
from pathlib import Path


def state_version(root: Path, number: str, released: bool = True) -> None:
    """Edit flip/base/version.py below a directory, as a maintainer does for a release."""
    module = root / "flip" / "base" / "version.py"
    text = module.read_text()
    for name, value in (("NEXT", number), ("RELEASED", released)):
        text = re.sub(rf"(?m)^{name} = .*", f"{name} = {value!r}", text)
    module.write_text(text)
