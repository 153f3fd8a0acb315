"""Tests for `flip.simulation.picture`."""

from __future__ import annotations

import copy
from typing import Any
from xml.etree import ElementTree as ET

from hamcrest import (
    assert_that,
    contains_string,
    equal_to,
    greater_than,
    has_length,
    less_than,
    matches_regexp,
    starts_with,
)
from twisted.trial.unittest import SynchronousTestCase

from flip.simulation.picture import draw, page
from flip.simulation.picture.palette import PROBLEM, colour, on, pale
from flip.simulation.picture.svg import Canvas, fitted_name
from flip.simulation.playback import RecordedRun, answer
from flip.simulation.report.events import FaultMark, ProcessState
from flip.simulation.report.recording import Recording
from flip.simulation.report.timeline import timeline
from flip.simulation.schedules import Schedule
from flip.simulation.world import World
from tests.simulated.oracles.recorded_runs import record_run
from tests.simulated.scenarios.case import EXAMPLE_CONFIG, ONE, TWO, larger
from tests.support.matchers import has_item, has_items, is_not

SVG = "{http://www.w3.org/2000/svg}"


def run(*faults: str, config: Any = EXAMPLE_CONFIG, duration: float = 60) -> RecordedRun:
    return record_run(Schedule(config, 1, duration, faults))


def drawn(recorded: RecordedRun) -> ET.Element:
    return ET.fromstring(draw(recorded.recording, recorded.answers))


def texts(picture: ET.Element) -> list[str]:
    return [element.text or "" for element in picture.iter(f"{SVG}text")]


def hovers(picture: ET.Element) -> list[str]:
    return [element.text or "" for element in picture.iter(f"{SVG}title")]


def filled(picture: ET.Element, fill: str) -> list[ET.Element]:
    """Return the plot's rectangles with this fill, except the legend's small swatches."""
    return [
        rect
        for rect in picture.iter(f"{SVG}rect")
        if rect.get("fill") == fill and float(rect.get("width", "0")) != 16
    ]


class PictureTests(SynchronousTestCase):
    """The picture of a small cluster."""

    def test_faultless_run_shows_nodes_data_points_axis_and_legend(self) -> None:
        picture = drawn(run())
        wanted = "no faults", "flip", "flip1", "flip2", ONE, TWO, "60 s", "running"
        assert_that(texts(picture), has_items(*wanted))
        assert_that(filled(picture, PROBLEM), equal_to([]))

    def test_gap_in_which_the_host_still_answers_has_its_own_texture(self) -> None:
        picture = drawn(run("kill flip1@20"))
        assert_that(filled(picture, "url(#answered)"), has_length(1))
        assert_that(hovers(picture), is_not(has_item(contains_string("no answer"))))

    def test_narrow_gap_is_labelled_on_its_left(self) -> None:
        picture = drawn(run("reboot flip1@100", duration=180))
        (gap,) = [text for text in picture.iter(f"{SVG}text") if "no owner" in (text.text or "")]
        (bar,) = [rect for rect in filled(picture, PROBLEM) if float(rect.get("height", "0")) > 10]
        assert_that(gap.get("text-anchor"), equal_to("end"))
        assert_that(float(gap.get("x", "0")), less_than(float(bar.get("x", "0"))))
        # Soon after the start there is room for the time only, or for nothing.
        assert_that(
            texts(drawn(run("kill flip1@16", duration=180))),
            has_item(matches_regexp(r"^[12]\.\d s$")),
        )
        assert_that(
            texts(drawn(run("kill flip1@4", duration=180))),
            is_not(has_item(contains_string("2.3 s"))),
        )
        assert_that(filled(picture, "url(#double)"), equal_to([]))

    def test_kill_shows_the_fault_the_gap_and_the_leftover(self) -> None:
        picture = drawn(run("kill flip1@20", "restart flip1@40"))
        assert_that(texts(picture), has_items("kill flip1", "restart flip1", "not running"))
        assert_that(texts(picture)[0], equal_to("kill flip1@20, restart flip1@40"))
        assert_that(hovers(picture), has_item(starts_with(f"{TWO}: no live owner, 20.00 s to 2")))
        assert_that(hovers(picture), has_item(starts_with("flip1 is seen as down by all peers, 2")))
        assert_that(hovers(picture), has_item(starts_with(f"{TWO}: leftover, 2")))

    def test_gap_is_drawn_to_the_scale_of_the_axis(self) -> None:
        recorded = run("kill flip1@20")
        picture = drawn(recorded)
        gap = next(
            rect
            for rect in picture.iter(f"{SVG}rect")
            if any("no live owner" in (title.text or "") for title in rect)
        )
        point = next(point for point in recorded.answers.data if point.datum == TWO)
        ticks = {text.text: float(text.get("x", "0")) for text in picture.iter(f"{SVG}text")}
        scale = (ticks["60 s"] - ticks["0"]) / 60
        assert_that(abs(float(gap.get("x", "0")) - (ticks["0"] + 20 * scale)), less_than(0.1))
        width = float(gap.get("width", "0"))
        assert_that(abs(width - point.gaps[0].length * scale), less_than(0.1))

    def test_partition_shows_isolation_and_split_brain(self) -> None:
        picture = drawn(run("cut flip,flip2/flip1@20-40"))
        wanted = "cut flip,flip2/flip1", "isolated", "split brain, 18 s"
        assert_that(texts(picture), has_items(*wanted))
        assert_that(len(filled(picture, "url(#apart)")), equal_to(1))
        assert_that(len(filled(picture, "url(#cut)")), greater_than(0))

    def test_short_overlap_gets_a_one_word_label(self) -> None:
        assert_that(texts(drawn(run("freeze flip@20-26.5", duration=180))), has_item("two"))

    def test_long_gap_is_labelled_in_whole_seconds(self) -> None:
        picture = drawn(run("cut flip/flip1/flip2@20-150", duration=180))
        assert_that(texts(picture), has_item("no owner 130 s"))

    def test_data_point_is_pale_on_its_default_owner(self) -> None:
        """This makes moved data points stand out."""
        picture = drawn(run("kill flip1@20", "restart flip1@40"))
        rows = {
            (title.text or "").split(" owns ")[0]: rect.get("fill")
            for rect in picture.iter(f"{SVG}rect")
            for title in rect
            if f" owns {TWO}" in (title.text or "")
        }
        assert_that(rows, equal_to({"flip": colour(0), "flip1": pale(colour(0))}))

    def test_replicated_data_point_is_labelled_with_a_node_count(self) -> None:
        config = copy.deepcopy(EXAMPLE_CONFIG)
        config["cluster"]["system"]["ip"]["type"] = "replicate"
        picture = drawn(run(config=config))
        assert_that([text for text in texts(picture) if text == "on 2 nodes"], has_length(2))
        assert_that(texts(picture).count("flip"), equal_to(1))

    def test_long_title_is_truncated_to_fit_a_wide_font(self) -> None:
        title = texts(drawn(run(*(f"kill flip1@{at}-{at + 1}" for at in range(10, 50, 4)))))[0]
        assert_that(title.endswith("…"), equal_to(True))
        assert_that(len(title) * 0.69 * 16, less_than(1200))

    def test_only_shapes_with_tooltips_receive_pointer_events(self) -> None:
        """Decoration, such as the shading of a partition, must not hide tooltips."""
        picture = drawn(run("cut flip,flip2/flip1@20-40"))
        assert_that(picture.get("pointer-events"), equal_to("none"))
        shapes = [shape for shape in picture.iter() if shape.find(f"{SVG}title") is not None]
        assert_that({shape.get("pointer-events") for shape in shapes}, equal_to({"auto"}))

    def test_summary_gives_longest_gap_overlap_and_detection_time(self) -> None:
        summary = texts(drawn(run("cut flip,flip2/flip1@20-40")))[1]
        assert_that(summary, starts_with("Longest without a live owner: 1."))
        assert_that(summary, contains_string("; longest with two owners: 18."))
        assert_that(summary, contains_string("; 1 failure detected by all, within 1."))

    def test_node_state_label_is_placed_below_the_resource_bars(self) -> None:
        picture = drawn(run("kill flip1@20", "restart flip1@40", "freeze flip@45-57"))
        word = next(text for text in picture.iter(f"{SVG}text") if text.text == "not running")
        (bar,) = [
            rect
            for rect in picture.iter(f"{SVG}rect")
            for title in rect
            if (title.text or "").startswith(f"{TWO} is left over on flip1")
        ]
        below = float(bar.get("y", "0")) + float(bar.get("height", "0"))
        assert_that(float(word.get("y", "0")) - 8, greater_than(below))

    def test_page_scrolls_instead_of_shrinking_on_small_screens(self) -> None:
        recorded = run()
        html = page(draw(*recorded), timeline(recorded.recording))
        assert_that(html, contains_string('<meta name="viewport" content="width=device-width">'))
        assert_that(html, contains_string("overflow-x: auto"))

    def test_freeze_shows_the_fault_and_the_frozen_state(self) -> None:
        picture = drawn(run("freeze flip1@20-40"))
        assert_that(texts(picture), has_items("freeze flip1", "frozen"))

    def test_svg_has_no_external_or_undefined_references(self) -> None:
        svg = draw(*run("cut flip,flip2/flip1@20-40", "kill flip2@45"))
        assert_that(svg.replace("http://www.w3.org/2000/svg", ""), is_not(contains_string("http")))
        picture = ET.fromstring(svg)
        defined = {pattern.get("id") for pattern in picture.iter(f"{SVG}pattern")}
        used = {
            rect.get("fill", "")[5:-1]
            for rect in picture.iter(f"{SVG}rect")
            if rect.get("fill", "").startswith("url(#")
        }
        assert_that(used - defined, equal_to(set()))

    def test_data_point_has_the_same_colour_in_every_row(self) -> None:
        picture = drawn(run("kill flip1@20"))
        fills = {
            rect.get("fill")
            for rect in picture.iter(f"{SVG}rect")
            for title in rect
            if (title.text or "").startswith((f"flip serves {TWO}", f"flip owns {TWO}"))
        }
        assert_that(fills, equal_to({colour(0)}))

    def test_same_run_gives_the_same_picture(self) -> None:
        assert_that(draw(*run("kill flip1@20")), equal_to(draw(*run("kill flip1@20"))))

    def test_markup_in_names_is_escaped(self) -> None:
        config = copy.deepcopy(EXAMPLE_CONFIG)
        config["servers"]["<b>&\"'"] = config["servers"].pop("flip2")
        config["cluster"]["system"]["ip"]["data"] = ["</svg><script>", "a\x07b"]
        recorded = run("kill <b>&\"'@20", config=config)
        assert_that(texts(drawn(recorded)), has_items("<b>&\"'", "</svg><script>", "ab"))
        html = page(draw(*recorded), timeline(recorded.recording))
        assert_that(html, is_not(contains_string("<script")))
        assert_that(html, is_not(contains_string("<b>")))

    def test_violation_is_shown_in_the_picture(self) -> None:
        recording, answers = run()
        answers.violation = "R9 was broken\\nmore"
        picture = ET.fromstring(draw(recording, answers))
        assert_that(texts(picture), has_item(starts_with("SAFETY VIOLATION: R9")))


class LargeClusterTests(SynchronousTestCase):
    """Many nodes and data points."""

    def test_only_affected_data_points_get_their_own_rows(self) -> None:
        picture = drawn(run("kill n0@20", config=larger(5, 50), duration=40))
        rows = [text for text in texts(picture) if text.startswith("d") and text[1:].isdigit()]
        assert_that(len(set(rows)), equal_to(10))
        assert_that(texts(picture), has_item("40 others"))

    def test_many_affected_data_points_are_shown_as_a_count(self) -> None:
        picture = drawn(run("kill n0@20", config=larger(3, 120), duration=40))
        assert_that(texts(picture), has_items("no live owner", "40"))
        assert_that(texts(picture), has_item("Number of affected data points"))
        height = float(picture.get("height", "0"))
        assert_that(height, less_than(700))

    def test_unaffected_nodes_collapse_into_one_band(self) -> None:
        world = World(larger(70, 10))
        self.addCleanup(world.close)
        recording = Recording(world)
        recording.end = 20.0
        recording.faults.append(FaultMark(10, "kill n7@10", True))
        for id, life in recording.process_states.items():
            life.set(0.5, ProcessState.RUNNING)
            if id == "n7":
                life.set(10, ProcessState.STOPPED)
        recording.sound.set(1.0, frozenset(world.machines))
        recording.sound.set(10.0, frozenset(world.machines) - {"n7"})
        picture = ET.fromstring(draw(recording, answer(recording, seed=1)))
        names = texts(picture)
        assert_that(names, has_items("n7", "69 others"))
        assert_that(names, is_not(has_item("n8")))

    def test_colours_are_distinct_and_text_contrasts_with_them(self) -> None:
        assert_that(len({colour(number) for number in range(18)}), equal_to(18))
        assert_that((on("#0072b2"), on("#f0f0f0")), equal_to(("#ffffff", "#222222")))


class CanvasTests(SynchronousTestCase):
    """The SVG writer."""

    def test_shapes_use_svg_attribute_names_and_short_numbers(self) -> None:
        canvas = Canvas(100)
        canvas.rect(1, 2.50, 3.14159, 4, "a < b", stroke_width=0.5)
        canvas.line(0, 0, 1, 1, stroke="#000000")
        assert_that(
            canvas.write(50),
            contains_string(
                '<rect x="1" y="2.5" width="3.14" height="4" stroke-width="0.5"'
                ' pointer-events="auto"><title>a &lt; b</title></rect>'
                '<line x1="0" y1="0" x2="1" y2="1" stroke="#000000" />'
            ),
        )


class NameTests(SynchronousTestCase):
    def test_long_name_keeps_both_of_its_ends(self) -> None:
        assert_that(fitted_name("prod-lb-frankfurt-01", 55, 10), equal_to("prod…rt-01"))
        assert_that(fitted_name("web1", 55, 10), equal_to("web1"))
