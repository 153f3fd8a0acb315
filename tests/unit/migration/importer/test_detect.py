"""Tests for the recognition of formats in `flip.migration.importer.source`."""

from hamcrest import assert_that, contains_exactly, contains_string, equal_to

from flip.migration.importer.source import FileFormat, importable_format
from tests.unit.migration.importer.files import FileTestCase

SAMPLES = {
    FileFormat.KEEPALIVED: (
        "a note\nvrrp_instance A{",
        "@web global_defs\n{",
        "include conf.d/*",
        'vrrp_script a {\nscript "pidof ucarp"',
    ),
    FileFormat.VIPPY: ('{"vips": [', "// cluster\n{ chat: '224.0.0.9:1'"),
}
OTHERS = (
    "iface eth0 inet static\n  ucarp-vid 7",
    'VIP_ADDRESS="192.0.2.9"',
    '{"servers": [{"id": "a"}]}',
    '// from vrrp_instance A\n{"servers": {"a": {}}}',
    "frontend web\n  bind :80",
    "include mime.types;",
    "{}",
    "# global_defs {\na",
)


class DetectTests(FileTestCase):
    def test_each_sample_is_detected_as_its_format(self):
        for expected, texts in SAMPLES.items():
            for text in texts:
                for encoding in ("utf-8", "utf-16"):
                    path = self.write(text.encode(encoding))
                    assert_that(importable_format(path), equal_to(expected), text)

    def test_other_formats_are_refused_with_a_pointer_to_flip_init(self):
        for text in OTHERS:
            found = self.refusal(importable_format, self.write(text))
            assert_that(found, contains_exactly(contains_string("'flip init'")), text)

    def test_comment_only_file_is_refused(self):
        found = self.refusal(importable_format, self.write("! nothing\n\n"))
        assert_that(found, contains_exactly(contains_string("is empty or has only comments")))
