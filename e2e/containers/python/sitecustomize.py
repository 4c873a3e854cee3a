"""Puts Testcontainers' containers on the test's network, because the daemon may have no default."""

import functools
import os
from typing import Any

from docker.models.containers import ContainerCollection

_create = ContainerCollection.create


@functools.wraps(_create)
def create(*args: Any, **options: Any) -> Any:
    options["network"] = os.environ["NETWORK"]
    return _create(*args, **options)


ContainerCollection.create = create
