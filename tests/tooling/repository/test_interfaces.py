"""Tests for `tests.support.interfaces`."""

from types import SimpleNamespace
from typing import Protocol

from hamcrest import assert_that, calling, raises
from twisted.trial.unittest import SynchronousTestCase

from tests.support.interfaces import verify


class Named(Protocol):
    name: str

    @property
    def size(self) -> int: ...


class Sender(Named, Protocol):
    def send(self, data, /, host, port=0, *, urgent=False): ...


def make_sender(send=lambda payload, host, port=0, urgent=False: None):
    return SimpleNamespace(name="a", size=1, send=send)


class VerifyTests(SynchronousTestCase):
    def assert_rejected(self, fake, pattern, interface=Sender):
        assert_that(calling(verify).with_args(fake, interface), raises(AssertionError, pattern))

    def test_wider_signatures_are_accepted(self):
        verify(make_sender(), Sender)
        verify(make_sender(lambda *args, **kwargs: None), Sender)
        verify(make_sender(lambda data, host, port=1, extra=2, *, urgent=True: None), Sender)

    def test_every_missing_member_is_named_including_inherited_ones(self):
        self.assert_rejected(object(), r"Sender:\s+name is missing\s+send is .*\s+size is missing")

    def test_properties_are_not_evaluated(self):
        class Fake:
            name = size = property(lambda self: 1 / 0)

        verify(Fake(), Named)

    def test_method_must_be_callable(self):
        self.assert_rejected(make_sender(None), "send is not callable")

    def test_narrower_signatures_are_rejected(self):
        for send in (
            lambda data, host, *, urgent=False: None,
            lambda data, host, port=0: None,
            lambda data, host, port, urgent=False: None,
            lambda data, host, extra, port=0, urgent=False: None,
            lambda data, address, port=0, urgent=False: None,
            lambda data, host, urgent=False, port=0: None,
            lambda data, host, *, port=0, urgent=False: None,
            lambda data, host, /, port=0, urgent=False: None,
        ):
            self.assert_rejected(make_sender(send), r"send\(.*\) does not accept .* send\(data, /")

    def test_callable_interface_with_variable_arguments_requires_them(self):
        class Run(Protocol):
            def __call__(self, *args): ...

        class Fake:
            def __call__(self, first=None): ...

        self.assert_rejected(Fake(), "__call__.* does not accept", Run)
