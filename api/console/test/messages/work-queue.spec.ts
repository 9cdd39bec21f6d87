// A work queue: its settings, its dead letters, a send that acknowledges, and timers by key.
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { deadLetters, makeDeadLetters, makeTopic, send, unique } from "../support/broker";
import { exportAs, records } from "../support/export";
import { expect, isAccessible, test } from "../support/fixtures";
import { expectToast, expectWrong, fact, row } from "../support/forms";

test("a work queue is created, repaired, consumed with curl, and purged", async ({ page, cluster }) => {
  test.slow();
  const open = (place: string) => page.goto(`${cluster.http()}/console/${place}`);
  const dialog = page.getByRole("dialog");
  const button = (name: string) => page.getByRole("main").getByRole("button", { name, exact: true }).first();
  const confirm = (name: string) => dialog.getByRole("button", { name, exact: true }).click();
  const topic = unique("jobs");

  await test.step("the topic's settings", async () => {
    await open("topics");
    await button("Create topic").click();
    await dialog.getByRole("textbox", { name: /^Name/ }).fill(topic);
    await dialog.getByRole("spinbutton", { name: "Queues" }).fill("1");
    await dialog.getByLabel("Keep until acknowledged").check();
    await dialog.getByLabel("Maximum backlog").fill("1000");
    await dialog.getByLabel("Broker group").fill("1");
    await confirm("Create topic");
    await expect(fact(page, "Keep until acknowledged")).toHaveText("yes");
    await expect(fact(page, "Retention time")).toHaveText("1 min (for acknowledged messages)");
    await expect(fact(page, "Maximum backlog")).toHaveText("1,000");
    await expect(fact(page, "Broker group")).toHaveText("g1");
  });

  // Otherwise the number of purged messages would depend on the duration of the test.
  await cluster.api("PATCH", `/topics/${topic}`, { settings: { retention_ms: 3_600_000 } });
  const ids: string[] = [];
  for (const body of ["retry", "discard", "resend"]) ids.push(await send(cluster, topic, { body }));
  const [retried, discarded, resent] = ids as [string, string, string];
  const group = await makeDeadLetters(cluster, topic, ids.length);
  const letter = (id: string) => row(page, "Dead letters", id);
  const outcome = page.locator("p.outcome");

  await test.step("dead letters are exported, discarded and retried", async () => {
    await open(`dead-letters/${group}?resent=true`);
    await button("Export all").click();
    const exported = records((await exportAs(page, "JSON Lines")).text);
    expect(exported.map((record) => record.message_id)).toEqual((await deadLetters(cluster, group)).map((it) => it.message_id));

    await letter(discarded).getByRole("checkbox").check();
    await button("Discard 1").click();
    await confirm("Discard");
    await expect(outcome).toHaveText("1 discarded");
    await expect(letter(discarded).getByText("discarded", { exact: true })).toBeVisible();
    for (const id of [retried, discarded]) await letter(id).getByRole("checkbox").check();
    await button("Retry 2").click();
    await confirm("Retry");
    await expect(outcome.locator("> span")).toHaveText(["1 retried", "1 was discarded before"]);
    await expect(letter(retried).getByText("retried", { exact: true })).toBeVisible();
  });

  await test.step("the shown command receives the retried message, and a send acknowledges it", async () => {
    await open(`groups/${group}?tab=clients`);
    const command = await page.getByLabel("Receive", { exact: true }).innerText();
    const { messages } = JSON.parse((await promisify(execFile)("sh", ["-c", command])).stdout);
    expect(messages).toMatchObject([{ message_id: retried, attempt: 1 }]);
    await isAccessible(page);
    const results = await makeTopic(cluster, { type: "TOPIC_TYPE_DELAY", settings: { broker_group: 1 } });
    await open(`topics/${results}?tab=send`);
    await page.getByRole("textbox", { name: /^Body/ }).fill("result");
    await page.getByRole("spinbutton", { name: "Delay" }).fill("1");
    await page.getByRole("combobox", { name: "Delay: unit" }).selectOption("hours");
    await page.getByLabel("Timer key").fill("order 7");
    await page.getByLabel("Receipts to acknowledge").fill(messages[0].receipt);
    await button("Send").click();
    await expectToast(page, "Message sent");
    await expect(page.getByLabel("Receipts to acknowledge")).toHaveValue("");
    expect((await cluster.api("GET", `/lags?group=${group}`)).total).toMatchObject({ messages: 0, in_flight: 0 });

    // The result waits under its key.
    await send(cluster, results, { delay_ms: 3_600_000 });
    await open("timers");
    await page.getByLabel("Timer key").fill("order 7");
    await button("Show").click();
    await expectWrong(page.getByLabel("Topic", { exact: true }), "A timer key needs its topic.");
    await page.getByLabel("Topic", { exact: true }).fill(results);
    await button("Show").click();
    await expect(page.getByText("With this timer key.")).toBeVisible();
    await button("Move order 7").click();
    await dialog.getByRole("spinbutton", { name: "Delay" }).fill("37000");
    await dialog.getByRole("combobox", { name: "Delay: unit" }).selectOption("seconds");
    await isAccessible(page);
    await confirm("Move");
    await expect(row(page, "Timers", "order 7")).toContainText("in 10 hr");
    await button("Cancel timer order 7").click();
    await confirm("Cancel timer");
    await expect(page.getByText("No message with this timer key is waiting.")).toBeVisible();
    expect((await cluster.api("GET", `/timers?topic=${results}`)).timers).toMatchObject([{ key: "" }]);
  });

  await test.step("a refused retry is not replaced by sending again: only the user chooses that", async () => {
    await open(`dead-letters/${group}`);
    const error = { code: "INVALID_ARGUMENT", message: "this needs feature level 11" };
    await page.route("**/dead-letters/retry", (route) => route.fulfill({ status: 400, json: { error } }));
    await button(`Retry: ${resent}`).click();
    await confirm("Retry");
    await expect(page.getByText(error.message)).toBeVisible();
    await button(`Retry: ${resent}`).click();
    await dialog.getByLabel("Send them to every consumer group instead").check();
    await confirm("Send again");
    await expect(outcome).toHaveText("1 sent again");
  });

  await test.step("the delivery rate", async () => {
    await open(`groups/${group}?do=change`);
    await dialog.getByLabel("Delivery rate").fill("50");
    await confirm("Save");
    await expect(fact(page, "Delivery rate")).toHaveText("50 per second");
    await open(`groups/${group}?do=change`);
    await dialog.getByLabel("Period").selectOption("60");
    await confirm("Save");
    await expect(fact(page, "Delivery rate")).toHaveText("50 per minute");
  });

  await test.step("a worker is a client, and its reason stands beside the attempt", async () => {
    const [failing, failers, reason] = [await makeTopic(cluster, {}), unique("failers"), "<b>no route</b>"];
    const id = await send(cluster, failing, { body: "job" });
    const { messages } = await cluster.api("POST", `/groups/${failers}/receive`, { topic: failing });
    await cluster.api("POST", `/groups/${failers}/give-back`, { topic: failing, receipt: messages[0].receipt, retry: false, reason });
    await open(`groups/${failers}?tab=clients`);
    await expect(page.getByText("http@127.0.0.1")).toBeVisible();
    await open(`dead-letters/${failers}`);
    await expect(letter(id)).toContainText(reason);
    await letter(id).getByRole("link", { name: id }).click();
    await expect(page.getByRole("list", { name: "Failed attempts" })).toContainText(reason);
  });

  await test.step("the topic is purged", async () => {
    await open(`topics/${topic}`);
    await button("Purge").click();
    await dialog.getByLabel(`Type ${topic} to confirm`).fill(topic);
    await confirm("Purge");
    await expectToast(page, "Deleted: 4 messages.");
    await expect(fact(page, "Messages")).toContainText(/^0/);
  });
});

test("an act that ends kept messages asks, and says how many", async ({ page, ownNode: cluster }) => {
  const dialog = page.getByRole("dialog");
  const open = async (place: string, button: string) => {
    await page.goto(`${cluster.http()}/console/${place}`);
    await page.getByRole("main").getByRole("button", { name: button, exact: true }).first().click();
  };
  const topic = await makeTopic(cluster, { settings: { keep_unacknowledged: true } });
  await send(cluster, topic);
  const group = await makeDeadLetters(cluster, topic, 1);
  for (let sent = 0; sent < 3; sent++) await send(cluster, topic);
  const [jobs, letter] = [`3 unacknowledged messages in ${topic}`, `1 open dead letter in %DLQ%${group}`];
  const says = async (...texts: string[]) => {
    for (const text of texts) await expect(dialog).toContainText(text);
  };

  await open(`dead-letters/${group}`, "Discard all");
  await says("1 dead letter matches now.");
  await open(`groups/${group}`, "Delete");
  await says(jobs, letter);
  await open(`groups/${group}?tab=skip&topic=${topic}`, "Preview");
  await page.getByRole("region", { name: "Preview" }).getByRole("button", { name: "Skip" }).click();
  await says(jobs);
  await open(`topics/${topic}`, "Purge");
  await says(jobs);
  await open(`topics/${topic}`, "Delete");
  await says(jobs);

  const keeps = async () => (await cluster.api("GET", `/topics/${topic}`)).topic.settings.keep_unacknowledged === true;
  await open(`topics/${topic}`, "Change");
  await dialog.getByLabel("Keep until acknowledged").uncheck();
  await dialog.getByRole("button", { name: "Save" }).click();
  await says(jobs);
  await isAccessible(page);
  expect(await keeps()).toBe(true);
  await dialog.getByRole("button", { name: "Save" }).click();
  await expect(dialog).toHaveCount(0);
  expect(await keeps()).toBe(false);
});
