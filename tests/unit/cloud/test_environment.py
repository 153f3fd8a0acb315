"""The daemon's credentials reach only the worker."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cloud.environment import WithheldCredentials
from flip.config.values import Cloud
from tests.support.configuration import config, system

SECRET = {"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b", "AWS_SESSION_TOKEN": "c"}
OTHERS = {"AWS_REGION": "d", "HCLOUD_TOKEN": "e", "PATH": "f"}


class EnvironmentTests(SynchronousTestCase):
    def test_credentials_are_withheld_while_their_cloud_is_configured(self):
        environ = SECRET | OTHERS
        credentials = WithheldCredentials(environ)
        for _ in range(2):
            credentials.switch(config(system(cloud=Cloud("aws", None, 35, 15))))
            assert_that((environ, credentials.complete), equal_to((OTHERS, SECRET | OTHERS)))
        credentials.switch(config(system()))
        assert_that(environ, equal_to(SECRET | OTHERS))
