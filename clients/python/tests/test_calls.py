import pickle
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta
from unittest import mock

from support import DEAD, FAR, NODES, PATIENCE, UNAUTHORIZED, UNAVAILABLE, Case, lost, problem, quorate

from quorate import (
    Addition,
    AsyncQuorate,
    Bounds,
    Charge,
    Contention,
    Counter,
    HoldEnded,
    Mismatch,
    NotCounted,
    OverLimit,
    Quorate,
    QuorateError,
    Unknown,
)


class Calls(Case):
    def test_threads_that_share_a_client_are_admitted_exactly_up_to_the_limit(self):
        def call(_):
            try:
                return quorate.enforce(self.name, 1, Bounds(limit="25/1d"))["RateLimit"].split(";")[1]
            except OverLimit as error:
                return sorted(error.headers)

        with ThreadPoolExecutor(16) as threads:
            results = list(threads.map(call, range(40)))
        rejection = ["RateLimit", "RateLimit-Policy", "Retry-After", "X-Should-Retry"]
        self.assertCountEqual(results, [f"r={left}" for left in range(25)] + [rejection] * 15)

    def test_an_add_reports_its_limits_and_both_reads_see_it(self):
        bounds = Bounds(limit=["10/1h", "99/month"], zone="Europe/Berlin", anchor=15, expire=timedelta(days=1))
        client = self.scripted()
        added = client.add(self.name, 4, bounds)
        self.assertEqual((added.value, added.remaining, added.limits[0].resets_in), (4, 6, 3600))
        self.assertEqual((client.value(self.name), client.consistent_value(self.name)), (4, 4))

    def test_several_counters_are_charged_all_or_nothing(self):
        first, second = Charge(self.name, 5, Bounds(limit="9/1h", expire=60)), Charge(f"{self.name}2", 5, Bounds(max=7))
        self.assertEqual([added.value for added in quorate.add_all([first, second])], [5, 5])
        with self.assertRaises(OverLimit) as raised:
            quorate.hold_all([Charge(first.name, 1), second])
        self.assertEqual((raised.exception.counter, self.state()), (second.name, (5, 0)))
        holds = quorate.hold_all([Charge(first.name, 1), Charge(second.name, 2)], id="cart 7+/ü")
        self.assertEqual([quorate.commit(hold.name, hold.id).value for hold in holds], [6, 7])

    def test_a_hold_is_committed_beyond_its_bounds_only_with_force(self):
        hold = quorate.hold(self.name, 5, Bounds(max=6), ttl=600)
        self.assertGreater(quorate.extend(self.name, hold.id, timedelta(hours=1)).expires_at, hold.expires_at)
        self.assertRaises(OverLimit, quorate.commit, self.name, hold.id, 7)
        self.assertEqual(quorate.commit(self.name, hold.id, 7, force=True).value, 7)
        self.assertRaises(Mismatch, quorate.commit, self.name, hold.id, 8)
        with self.assertRaises(HoldEnded) as raised:
            quorate.void(self.name, hold.id)
        self.assertEqual(pickle.loads(pickle.dumps(raised.exception)).hold_status, "committed")

    def test_subscriptions_apply_in_the_order_of_their_revisions_and_overrides_on_top(self):
        name = f"api:{self.name}"
        quorate.set_plan(name, "pro", revision=2, until=None)
        quorate.set_override(name, "fraud", blocked=True, until=FAR + timedelta(microseconds=123456))
        self.assertRaisesRegex(OverLimit, "^blocked", quorate.add, name)
        self.assertRaisesRegex(OverLimit, "^blocked", quorate.enforce, name)
        self.assertRaisesRegex(NotCounted, "^plan-superseded", self.scripted(lost).set_plan, name, "free", revision=1)
        quorate.end_override(name, "fraud", note="cleared")
        self.assertEqual(quorate.add(name).value, 1)
        self.assertEqual([change["note"] for change in quorate.activity(name)], ["cleared", None, None])
        self.assertEqual(quorate.plan(name).assignment, {"plan": "pro", "revision": 2})
        self.assertEqual(len(quorate.set_override(name, "a", raise_={"rate": "500/1s"}, until=FAR).overrides), 1)
        self.assertEqual(quorate.clear_plan(name, revision=3).plan, "free")

    def test_credits_and_usage_are_exact_at_any_size(self):
        name, amount = f"api:{self.name}", 10**25 + 1
        quorate.set_plan(name, "prepaid")
        quorate.revoke_credits(name, "refunded first")
        for _ in range(2):
            quorate.grant_credits(name, self.name, amount, expires=FAR)
        with quorate.holding(name, amount) as job:
            job.report(amount - 3)
        [grant] = [one for one in quorate.credits(name).grants if one.id == self.name]
        self.assertEqual((grant.used, grant.left, grant.expires), (amount - 3, 3, FAR))
        self.assertEqual((quorate.quota(name).remaining, job.values), (3, {name: amount - 3}))
        for rows in quorate.usage(name), quorate.usage_report(prefix=name, unit="month"):
            self.assertEqual([(row.name, row.credited) for row in rows], [(name, amount - 3)])
        self.assertEqual(quorate.revoke_credits(name, self.name, 2).revoked, 2)

    def test_a_rejection_is_unknown_unless_it_covers_the_unanswered_attempt(self):
        plaintext = 400, {"Quorate-Error": "tls-required", "Counter-Outcome": "not-counted"}, b""
        for first in None, (520, {"Quorate-Error": "outcome-unknown"}, b""), (499, {}, b""), (200, {}, b"<html>"):
            for second in UNAUTHORIZED, plaintext:
                client = self.scripted(lambda _, first=first: first, lambda _, second=second: second)
                self.assertRaises(Unknown, client.add, self.name)
        with self.assertRaises(Unknown):
            self.scripted(lost).grant_credits(f"api:{self.name}", "a", 1, expires="2001-01-01")
        self.assertRaises(NotCounted, self.scripted(lambda _: UNAVAILABLE, lambda _: UNAUTHORIZED).add, self.name)
        self.assertRaises(NotCounted, quorate.add, self.name, key="c" * 256)

    def test_a_rejected_hold_stays_unknown_if_its_void_fails(self):
        client = self.scripted(lambda _: None, lambda forward: forward(), lambda _: UNAUTHORIZED)
        self.assertRaises(Unknown, client.hold, self.name, 2, Bounds(max=1))

    def test_a_retry_waits_for_an_overloaded_node(self):
        overloaded = 503, {**UNAVAILABLE[1], "Quorate-Overloaded": "true", "Retry-After": "1"}, b""
        start = time.monotonic()
        self.scripted(lambda _: overloaded).add(self.name)
        self.assertGreaterEqual(time.monotonic() - start, 1)

    def test_invalid_arguments_are_not_sent(self):
        self.assertRaises(TypeError, quorate.add, self.name, 1.0)
        self.assertRaises(ValueError, quorate.add, self.name, key="a\n")
        self.assertRaises(ValueError, quorate.add, self.name, key="")
        self.assertRaises(ValueError, quorate.void, self.name, "..")
        self.assertRaises(ValueError, quorate.grant_credits, self.name, "a", 1, expires=datetime(2999, 1, 1))
        for name in f"api:{None}", "api:":
            self.assertRaises(ValueError, quorate.enforce, name)
        with self.assertRaises(ValueError) as raised:
            Quorate(token="hunter2\nb")
        self.assertNotIn("hunter2", str(raised.exception))

    def test_a_rejected_repeat_of_an_unknown_hold_rules_out_its_delayed_attempt(self):
        delayed, bounds = [], Bounds(max=10)
        other = quorate.hold(self.name, 10, bounds)
        client = self.scripted(delayed.append, lambda _: UNAUTHORIZED)
        with self.assertRaises(Unknown) as raised:
            client.hold(self.name, 10, bounds)
        self.assertRaises(OverLimit, client.hold, self.name, 10, bounds, id=raised.exception.key)
        self.assertRaises(OverLimit, client.hold, self.name, 10, bounds, id="never in doubt")
        quorate.void(self.name, other.id)
        self.assertEqual((delayed[0]()[0], self.state()), (409, (0, 0)))
        self.assertEqual(client.hold(self.name, 10, bounds, id="never in doubt").status, "held")

    def test_a_rejected_repeat_of_an_unknown_grant_is_unknown(self):
        client, name = self.scripted(lambda _: None, lambda _: UNAUTHORIZED), f"api:{self.name}"
        self.assertRaises(Unknown, client.grant_credits, name, "a", 1)
        self.assertRaises(Unknown, client.grant_credits, name, "a", 1, expires="2001-01-01")
        self.assertRaises(NotCounted, client.grant_credits, name, "b", 1, expires="2001-01-01")

    def test_a_repeated_change_of_plan_is_replayed(self):
        plans = [quorate.set_plan(f"api:{self.name}", "pro", key="a") for _ in range(2)]
        self.assertTrue(plans[1].replayed)
        self.assertFalse(quorate.plan(f"api:{self.name}").replayed)

    def test_contention_is_retried_with_a_new_key_unless_the_caller_chose_it(self):
        charges = [Charge(self.name, 1), Charge(f"{self.name}2", 1)]

        def work(client):
            with client.holding_all(charges) as job:
                return job.id

        for code in "contention", "request-aborted":
            contended = [lambda _, code=code: problem(409, code, "refused", name=self.name)]
            for call in lambda one: one.add_all(charges), lambda one: one.hold_all(charges), work:
                call(self.scripted(*contended))
                first, second = [(path, headers["Idempotency-Key"]) for path, headers, _ in self.proxy.requests[:2]]
                self.assertNotEqual(first, second)
                self.assertRaises(Contention, call, self.scripted(*contended, timeout=0))
            with self.assertRaises(Contention) as raised:
                self.scripted(*contended).add_all(charges, key="a")
            self.assertNotIsInstance(raised.exception, OverLimit)
            self.assertEqual((raised.exception.counter, len(self.proxy.requests)), (self.name, 1))
        self.assertEqual(self.state(), (4, 2))


class Keys(Case):
    def test_only_a_generated_key_is_short_lived(self):
        client = self.scripted(lambda forward: forward(), lambda forward: forward(), lambda _: None)
        client.add(self.name)
        client.add(self.name, key="a")
        client.add(self.name)  # Its first attempt is in doubt, and may arrive much later.
        self.assertEqual(
            [headers["Idempotency-TTL"] for _, headers, _ in self.proxy.requests], ["120s", None, "120s", None]
        )

    def test_a_generated_key_can_be_repeated_only_while_the_cluster_remembers_it(self):
        client = self.scripted(lost, timeout=0)
        with self.assertRaises(Unknown) as raised:
            client.add(self.name)
        key, repeat_by = raised.exception.key, raised.exception.repeat_by
        self.assertTrue(quorate.add(self.name, key=key).replayed)
        with mock.patch("time.time", repeat_by.timestamp), self.assertRaisesRegex(Unknown, "^key-too-old"):
            client.add(self.name, key=key)
        self.assertEqual((len(self.proxy.requests), self.state()), (1, (1, 0)))

    def test_a_cluster_with_the_shortest_retention_takes_generated_keys(self):
        client = self.scripted(lambda _: problem(400, "bad-request", "unknown", maxRetention="2m"), timeout=120)
        self.assertEqual([client.add(self.name).value for _ in range(2)], [1, 2])
        self.assertEqual(
            [headers["Idempotency-TTL"] for _, headers, _ in self.proxy.requests], ["180s", "120s", "120s"]
        )


class Counters(Case):
    def test_a_counter_is_set_read_and_deleted(self):
        self.assertIsNone(quorate.get(self.name))
        self.assertEqual(quorate.set(self.name, 10, ttl=timedelta(hours=1), key="a").ttl, 3600)
        quorate.hold(self.name, -3, Bounds(min=0))
        quorate.add(self.name)
        self.assertTrue(quorate.set(self.name, 10, ttl=3600, key="a").replayed)
        self.assertEqual(quorate.available(self.name), Counter(self.name, 11, -3, 8))
        client = self.scripted()
        client.consistent_value(self.name)
        self.assertEqual((client.sum(self.name), client.sum(self.name, available=True)), (11, 8))
        self.assertEqual([self.scripted(lost).delete(self.name), quorate.delete(self.name)], [True, False])

    async def test_many_counters_are_added_read_and_listed(self):
        names = [f"{self.name}{number:04}" for number in range(1_100)]
        client = AsyncQuorate(NODES[:1], timeout=PATIENCE, attempt_timeout=PATIENCE)
        additions = [Addition(name, 2) for name in names] + [Addition(names[0], 9, Bounds(max=5), 'ü"')]
        *added, rejected = await client.add_many(additions)
        self.assertEqual([(one.name, one.value) for one in added], [(name, 2) for name in names])
        self.assertIsInstance(rejected, OverLimit)
        *entries, missing = await client.get_many([*names, self.name])
        self.assertEqual(([entry.value for entry in entries], missing), ([2] * len(names), None))
        self.assertEqual([one.name async for one in client.list(self.name, after=names[0])], names[1:])

    def test_one_invalid_addition_keeps_all_from_being_sent(self):
        for invalid in Addition(".."), Addition("a", 1.0), Addition("a", key=""), Addition("a", key="\ud800"):
            self.assertRaises((TypeError, ValueError), quorate.add_many, [Addition(self.name), invalid])
        for other in Charge("a", 1), ("a", 1):
            self.assertRaisesRegex(TypeError, "takes Addition", quorate.add_many, [Addition(self.name), other])
        self.assertRaises(TypeError, quorate.get_many, self.name)
        self.assertEqual(self.state(), (0, 0))

    @mock.patch("quorate._counters.MANY_AT_ONCE", 1)
    def test_many_counters_take_one_timeout_in_an_outage(self):
        client = self.through(lambda *_: UNAVAILABLE, timeout=0)
        results = client.add_many([Addition("a"), Addition("b"), Addition("c", key="c")])
        self.assertEqual(([type(one) for one in results], len(self.proxy.requests)), ([NotCounted] * 2 + [Unknown], 1))


class Watches(Case):
    def test_a_watch_gets_past_a_dead_node_and_ends_when_the_client_is_closed(self):
        client = Quorate([DEAD, NODES[0]], timeout=PATIENCE, attempt_timeout=PATIENCE)
        client._session()._cluster.nodes.current = 0
        states = client.watch(self.name)
        self.assertEqual(next(states), Counter(self.name, 0, 0, 0))
        quorate.set(self.name, 5)
        self.assertEqual(next(states).value, 5)
        quorate.hold(self.name, -2, Bounds(min=0))
        self.assertEqual(next(states).available, 3)
        client.close()
        self.assertEqual(list(states), [])

    def test_a_watch_does_not_go_back_to_the_state_of_a_lagging_node(self):
        def stream(slot, value):
            event = f'id: {slot}\ndata: {{"value":"{value}","held":"0","available":"{value}"}}\n\n'
            return lambda _: (200, {"Content-Type": "text/event-stream"}, event.encode())

        quorate.set(self.name, 7)
        rules = stream("b", 5), stream("a", 4), lambda forward: forward(), lambda _: UNAUTHORIZED
        values = []
        with self.assertRaisesRegex(QuorateError, "^token-needed"):
            values.extend(state.value for state in self.scripted(*rules).watch(self.name))
        self.assertIn(values, ([5, 7], [7]))

    async def test_a_watch_fails_in_an_outage_and_is_released(self):
        client = AsyncQuorate([DEAD], timeout=0)
        with self.assertRaises(QuorateError) as raised:
            await anext(client.watch(self.name))
        self.assertEqual((raised.exception.outage, client._session()._watches), (True, set()))
