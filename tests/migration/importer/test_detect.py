"""Tests for the recognition of formats in `flip.migration.importer.source`."""

from hamcrest import assert_that, contains_exactly, contains_string, equal_to

from flip.migration.importer.source import FileFormat, detect, importable_format
from tests.migration.importer.files import FileTestCase

SAMPLES = {
    FileFormat.KEEPALIVED: (
        "a note\nvrrp_instance A{",
        "@web global_defs\n{",
        "include conf.d/*",
        'vrrp_script a {\nscript "pidof ucarp"',
    ),
    FileFormat.VIPPY: ('{"vips": [', "// cluster\n{ chat: '224.0.0.9:1'"),
    FileFormat.UCARP: (
        "iface eth0 inet static\n  ucarp-vid 7",
        'VIP_ADDRESS="192.0.2.9"',
        "/usr/sbin/ucarp -v 7",
    ),
    FileFormat.EARLY_FLIP: (
        '{"gosip_port": 1}',
        '{"servers": [{"id": "a"}]}',
        '{"servers": {}, "cluster": {"system": {"a": {"alive": "x", "new": "y"}}}}',
    ),
    FileFormat.FLIP: ('// from vrrp_instance A\n{"servers": {"ucarp": {}}}',),
    FileFormat.OTHER: ("frontend web\n  bind :80", "include mime.types;", "{}", "# global_defs {"),
}


class DetectTests(FileTestCase):
    def test_each_sample_is_detected_as_its_format(self):
        for expected, texts in SAMPLES.items():
            for text in texts:
                assert_that(detect(text), equal_to(expected), text)

    def test_keepalived_and_vippy_files_are_importable(self):
        for expected in (FileFormat.KEEPALIVED, FileFormat.VIPPY):
            path = self.write(SAMPLES[expected][0].encode("utf-16"))
            assert_that(importable_format(path), equal_to(expected))

    def test_other_formats_are_refused_with_a_pointer_to_flip_init(self):
        for other in SAMPLES.keys() - {FileFormat.KEEPALIVED, FileFormat.VIPPY}:
            found = self.refusal(importable_format, self.write(SAMPLES[other][0]))
            assert_that(found, contains_exactly(contains_string("'flip init'")))

    def test_comment_only_file_is_refused(self):
        found = self.refusal(importable_format, self.write("! nothing\n\n"))
        assert_that(found, contains_exactly(contains_string("is empty or has only comments")))
