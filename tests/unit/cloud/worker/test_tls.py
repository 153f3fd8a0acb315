"""What tests/real/tls cannot show with one connection at a time."""

import ssl
from unittest import mock

from twisted.trial.unittest import SynchronousTestCase

from flip.cloud.worker import tls


class SharedContextTests(SynchronousTestCase):
    def test_context_is_changed_only_before_its_first_connection(self):
        self.patch(tls, "ssl_wrap_socket", mock.Mock())
        self.patch(tls, "tolerate", mock.Mock())
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        for _ in range(2):
            tls._wrap_socket(ssl_context=context, ca_certs="own.pem")
        tls.tolerate.assert_called_once_with(context)
