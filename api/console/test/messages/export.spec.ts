// Exported files: the command line sends them again, and a spreadsheet shows their texts as texts.
import { text } from "node:stream/consumers";
import { gzipSync } from "node:zlib";
import type { Page } from "@playwright/test";
import { makeDeadLetters, makeTopic, send } from "../support/broker";
import type { Cluster } from "../support/cluster";
import { exportAs, records } from "../support/export";
import { expect, isAccessible, test } from "../support/fixtures";
import { expectWrong, row } from "../support/forms";
import { sendAsGzip } from "../support/grpc-send";

async function openExport(page: Page, cluster: Cluster, place: string): Promise<void> {
  await page.goto(`${cluster.http()}/console/${place}`);
  await page.getByRole("button", { name: /^Export/ }).click();
}

/** Sends one message of each kind that is hard to write to a file, and answers their bodies. */
async function sendAllKinds(cluster: Cluster, topic: string): Promise<Buffer[]> {
  const bodies = [Buffer.from('\ufeff订单 "7"\r\n\u0000'), Buffer.from([0xff, 0, 0x80]), Buffer.from("x".repeat(40_000)), gzipSync("a file")];
  for (const body of bodies) await send(cluster, topic, { body, tag: "paid", keys: ["a", "b"], properties: { région: "süd" }, message_group: "one" });
  await sendAsGzip(cluster.grpc(), topic, gzipSync("compressed by its client"));
  return [...bodies, Buffer.from("compressed by its client")];
}

/** The rows of a CSV file, each by the names in the first row. */
function rowsOf(csv: string, separator: string): Record<string, string>[] {
  const rows: string[][] = [[]];
  for (const [, quoted, plain, end] of csv.matchAll(new RegExp(`(?:"((?:[^"]|"")*)"|([^"${separator}\r\n]*))(${separator}|\r\n)`, "gy"))) {
    rows.at(-1)?.push(quoted?.replaceAll('""', '"') ?? plain ?? "");
    if (end !== separator) rows.push([]);
  }
  const [names = [], ...cells] = rows.slice(0, -1);
  return cells.map((values) => Object.fromEntries(names.map((name, at) => [name, values[at] ?? "missing"])));
}

test("the messages of a topic are exported whole and in order, and the command line sends them again", async ({ page, cluster }) => {
  const mixed = { type: "TOPIC_TYPE_MIXED" };
  const [topic, copy] = [await makeTopic(cluster, mixed), await makeTopic(cluster, mixed)];
  const bodies = await sendAllKinds(cluster, topic);
  await openExport(page, cluster, `topics/${topic}?tab=messages`);
  await isAccessible(page);
  const file = await exportAs(page, "JSON Lines");
  expect(file).toMatchObject({ name: `messages-${topic}.jsonl`, said: "5 messages were exported." });
  expect(records(file.text).map((record) => record.offset)).toEqual([0, 1, 2, 3, 4]);

  await cluster.command("send", copy, "--from-file", file.path);
  const { messages } = await cluster.api("GET", `/messages?topic=${copy}&offset.queue=0&offset.offset=0`);
  const ordered = messages.filter((message: any) => message.message_group === "one");
  expect(ordered.map((message: any) => message.body)).toEqual(bodies.slice(0, 4).map((body) => body.toString("base64")));
  expect(ordered[0]).toMatchObject({ tag: "paid", keys: ["a", "b"], properties: { région: "süd" }, gzip: false });
  expect(messages.filter((message: any) => !message.message_group).map((message: any) => atob(message.body))).toEqual(["compressed by its client"]);
});

test("dead letters are exported as the command line exports them", async ({ page, cluster }) => {
  const topic = await makeTopic(cluster, { type: "TOPIC_TYPE_MIXED" });
  const group = await makeDeadLetters(cluster, topic, (await sendAllKinds(cluster, topic)).length);
  const expected = records(await text(cluster.begin("dlq", "export", group).stdout!));
  expect(expected).toHaveLength(5);
  await openExport(page, cluster, `dead-letters/${group}`);
  expect(records((await exportAs(page, "JSON Lines")).text)).toEqual(expected);

  await row(page, "Dead letters", expected[1].message_id).getByRole("checkbox").check();
  await page.getByRole("button", { name: "Export 1" }).click();
  const chosen = await exportAs(page, "CSV with commas");
  expect(chosen).toMatchObject({ name: `dead-letters-${group}.csv`, said: "1 message was exported." });
  expect(rowsOf(chosen.text.slice(1), ",")).toMatchObject([{ message_id: expected[1].message_id, attempts: "1", state: "open" }]);
});

test("in CSV a text stays a text", async ({ page, cluster }) => {
  const topic = await makeTopic(cluster);
  const marked = ["=1+1", " =1+1", "+49 30 1234", "-5", "@sum", "\tx", "'quoted", "007", "1e5", "9007199254740993", "3-4", "MAR1", "1,5", "12:30 pm", "TRUE"];
  const unchanged = ["4711", "order-7", "订单 7", 'a "b", c;\r\nd', '{"a": 1}'];
  for (const body of [...marked, ...unchanged]) await send(cluster, topic, { body });
  await send(cluster, topic, { body: new Uint8Array([0xff, 0]), tag: "=A1", keys: ["-k", "l"], properties: { a: "=B1" } });
  await send(cluster, topic, { body: "x".repeat(40_000) });

  for (const [format, separator] of [["CSV with commas", ","], ["CSV with semicolons", ";"]] as const) {
    await openExport(page, cluster, `topics/${topic}?tab=messages`);
    const file = await exportAs(page, format);
    expect(file.text[0], "Excel reads UTF-8 only after a byte order mark").toBe("\ufeff");
    const rows = rowsOf(file.text.slice(1), separator);
    expect(rows.slice(0, -2).map(({ body }) => body)).toEqual([...marked.map((body) => `'${body}`), ...unchanged]);
    expect(rows.at(-2)).toMatchObject({ tag: "'=A1", keys: "'-k l", properties: '{"a":"=B1"}', body: "", body_hex: "ff00", body_truncated: "false" });
    expect(rows.at(-1)).toMatchObject({ body: "x".repeat(32_000), body_truncated: "true", stored_at: expect.stringMatching(/^\d{4}-.*Z$/) });
  }
});

test("an export has all pages of a search or of a filter, and its name says if it is incomplete", async ({ page, cluster }) => {
  const topic = await makeTopic(cluster);
  const bodies = Array.from({ length: 450 }, (_, number) => `number ${number}`);
  for (let at = 0; at < bodies.length; at += 30) {
    await cluster.api("POST", `/topics/${topic}/send-batch`, { messages: bodies.slice(at, at + 30).map((body) => ({ body })) });
  }
  const exported = async () => records((await exportAs(page, "JSON Lines")).text).map((record) => record.body);
  await openExport(page, cluster, `messages?topic=${topic}&by=offset&queue=0&offset=5`);
  expect(await exported()).toEqual(bodies.slice(5));

  await openExport(page, cluster, `topics/${topic}?tab=messages&text=44`);
  expect(await exported()).toEqual(bodies.filter((body) => body.includes("44")));

  await openExport(page, cluster, `topics/${topic}?tab=messages`);
  const most = page.getByLabel("Maximum number of messages");
  await most.fill("0");
  await expectWrong(most, "A whole number above 0, or empty.");
  await most.fill("410");
  expect(await exported()).toEqual(bodies.slice(40));

  await page.route(/\/messages\?.*continuation=[^&]/, (route) => route.abort());
  await page.getByRole("button", { name: /^Export/ }).click();
  const part = await exportAs(page, "JSON Lines");
  expect(part.name).toBe(`messages-${topic}-incomplete.jsonl`);
  expect(part.said).toContain("The node did not answer.");
  expect(records(part.text)).toHaveLength(200);
});
