import { plural } from "../../plural";

const newest = {
  tab: "Messages",
  title: "Newest messages",
  lead: "New messages appear by themselves. Looking at them takes nothing from consumers.",
  key: "Key",
  tag: "Tag",
  contains: "Text in the body",
  filter: "Filter",
  view: "View",
  asTable: "Table",
  withBodies: "Bodies",
  place: (queue: number, offset: number) => `queue ${queue}, offset ${offset}`,
  messageGroup: "message group",
  packed: "compressed with gzip",
  binary: "Binary data, in hex:",
  whole: "The page of the message has its whole body.",
  fresh: (n: number) => plural(n, "new message", "new messages"),
  older: "Show older messages",
  all: "There are no older messages.",
  empty: "This topic has no messages.",
  emptyHint: "New ones appear here as soon as they are stored, and delayed ones when they are due.",
  noMatch: "No message was found.",
  searched: (n: number, from: string) => `${plural(n, "message was", "messages were")} searched, back to ${from}.`,
  searchOlder: "Search older messages",
  everywhere: "Search the whole topic for this key",
  compressed: (n: number) => `${plural(n, "message has", "messages have")} a compressed body, which nodes do not search for a text.`,
  incomplete: "There are too many lite topics to search them all. These are the ones with the newest messages.",
};

export default newest;
