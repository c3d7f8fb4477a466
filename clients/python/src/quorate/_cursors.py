"""Results that arrive a part at a time. Each client turns a cursor into its own kind of iterator."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Generic, Protocol, TypeVar

from ._arguments import path_of
from ._cluster import Cluster
from ._http import Response
from ._request import Request
from ._results import Json

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)


class Cursor(Protocol[T_co]):
    async def next(self) -> Sequence[T_co] | None:
        """Returns the next items, or None at the end."""

    def close(self) -> None: ...


class Pages(Generic[T]):
    """A list whose pages each name the next one. `parse` returns the items of a page."""

    def __init__(
        self, cluster: Cluster, route: Sequence[str], parse: Callable[[Json], Sequence[T]], **parameters: object
    ) -> None:
        self._cluster, self._route, self._parse, self._parameters = cluster, route, parse, parameters
        self._path: str | None = path_of(*route, **parameters)

    async def next(self) -> Sequence[T] | None:
        if self._path is None:
            return None
        items, after = await self._cluster.send(Request("GET", self._path, self._page_of, is_batchable=False))
        self._path = None if after is None else path_of(*self._route, **self._parameters | {"after": after})
        return items

    async def all(self) -> list[T]:
        items: list[T] = []
        while (page := await self.next()) is not None:
            items += page
        return items

    def close(self) -> None:
        pass

    def _page_of(self, response: Response) -> tuple[Sequence[T], str | None]:
        return self._parse(response.json()), response.json()["next"]
