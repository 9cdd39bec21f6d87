import { plural } from "../../plural";

const exporting = {
  open: "Export …",
  title: "Export messages",
  action: "Export",
  running: "Exporting",
  ofTopic: "The file gets the newest messages that match the filter, with their whole bodies. It begins with the oldest of them.",
  ofSearch: "The file gets all results of the search, also those on other pages.",
  ofChosen: (n: number) => `The file gets ${plural(n, "selected dead letter", "selected dead letters")}.`,
  ofDeadLetters: "The file gets all dead letters that match the filter, also those on other pages.",
  format: "Format",
  formats: { jsonl: "JSON Lines", commas: "CSV with commas", semicolons: "CSV with semicolons" },
  jsonlHint: "Has every byte. `ledgermq send TOPIC --from-file FILE` sends the messages again.",
  csvHint: "For spreadsheets. Choose semicolons if yours writes numbers as 1,5. A text that looks like a formula, a number or a date gets an apostrophe in front. A cell has at most 32,000 characters.",
  most: "Maximum number of messages",
  mostHint: "Empty: all.",
  mostWrong: "A whole number above 0, or empty.",
  done: (n: number) => (n === 0 ? "No message was found, so no file was saved." : `${plural(n, "message was", "messages were")} exported.`),
  incomplete: (n: number) => `${plural(n, "message was", "messages were")} exported. The node could not search all messages, so some may be missing.`,
};

export default exporting;
