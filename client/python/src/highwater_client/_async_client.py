"""The asyncio client. It shares the blocking client's threads, batches and connections."""

import asyncio
import functools
import weakref
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Sequence
from contextlib import closing
from datetime import datetime
from typing import Any, Concatenate, Self, Unpack

from ._client import Client
from ._events import Encoded, Headers, Key, Record, encode
from ._publisher import Call, Published, PublishOptions
from ._reader import AsyncRecords, Item, Reader
from ._settings import ClientOptions
from ._subscription import AsyncSubscription, Subscription
from ._threads import Pool, in_thread

_CALLS_IN_FLIGHT_MAX = 64


def _awaitable[**P, T](
    method: Callable[Concatenate[Client, P], T],
) -> Callable[Concatenate[AsyncClient, P], Coroutine[Any, Any, T]]:
    @functools.wraps(method)
    async def call(self: AsyncClient, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await in_thread(self._pool, lambda: method(self.blocking, *args, **kwargs))

    return call


class AsyncClient:
    """`Client` for asyncio. A call that is cancelled may still take effect.

    Attributes:
        blocking: The same client for code that runs in threads.
    """

    def __init__(
        self, servers: str | Sequence[str] | None = None, **options: Unpack[ClientOptions]
    ):
        self.blocking = Client(servers, **options)
        self._pool = Pool("highwater-call", _CALLS_IN_FLIGHT_MAX)
        self._topic_locks = weakref.WeakValueDictionary[object, asyncio.Lock]()
        weakref.finalize(self, self._pool.close)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Closes the connections and subscriptions. Calls that are still in progress fail."""
        self.blocking.close()
        self._pool.close()

    async def publish(
        self,
        topic: str,
        value: object,
        *,
        key: Key = None,
        headers: Headers | None = None,
        type: str | None = None,
        **options: Unpack[PublishOptions],
    ) -> Published:
        """Like `Client.publish`. Concurrent calls share batches, and keep the order of each key."""
        record = encode(value, self.blocking._source, key, headers, type)
        return (await self._publish(topic, [record], options))[0]

    async def publish_many(
        self, topic: str, values: Iterable[object], **options: Unpack[PublishOptions]
    ) -> list[Published]:
        """Like `Client.publish_many`."""
        return await self._publish(topic, self.blocking._encode_all(values), options)

    def read(
        self,
        topic: str,
        *,
        partition: int | None = None,
        offset: int | None = None,
        follow: bool = False,
        filter: str | None = None,
    ) -> AsyncIterator[Record]:
        """Like `Client.read`."""
        pages = Reader(self.blocking._transport, topic, filter).pages(partition, offset, follow)

        async def items() -> AsyncIterator[Item]:
            # Long polls must not occupy the threads of other calls.
            with closing(Pool("highwater-read", 1)) as pool:
                while (page := await in_thread(pool, lambda: next(pages, None))) is not None:
                    for item in page:
                        yield item

        return AsyncRecords(items())

    async def subscribe(
        self, topic: str, *, start: str | datetime = "end", filter: str | None = None
    ) -> AsyncSubscription:
        """Like `Client.subscribe`."""
        blocking = Subscription(self.blocking._transport, topic, start, filter)
        subscription = AsyncSubscription(blocking)
        try:
            while blocking._is_opening():
                await subscription._advance()
        except BaseException:
            await subscription.close()
            raise
        return subscription

    claim_fence = _awaitable(Client.claim_fence)
    schedule = _awaitable(Client.schedule)
    schedule_recurring = _awaitable(Client.schedule_recurring)
    cancel_schedule = _awaitable(Client.cancel_schedule)
    declare_topic = _awaitable(Client.declare_topic)
    declare_queue = _awaitable(Client.declare_queue)

    async def _publish(
        self, topic: str, records: list[Encoded], options: PublishOptions
    ) -> list[Published]:
        publisher = self.blocking._publisher
        call = Call(topic, records, options, self.blocking._transport.deadline())
        if not records:
            return []
        # The lock is fair, so calls keep their order while one of them fetches the metadata.
        async with self._topic_locks.setdefault(
            (asyncio.get_running_loop(), topic), asyncio.Lock()
        ):
            found = publisher.cached_topic(topic)
            found = found or await in_thread(self._pool, lambda: publisher.fetch_topic(call))
            future = publisher.submit(found, call)
        return await asyncio.wrap_future(future)
