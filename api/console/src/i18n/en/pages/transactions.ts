import { number } from "../../../format";
import { plural } from "../../plural";

const transactions = {
  title: "Transactions",
  lead: "Messages that are delivered only after their producer commits the transaction.",
  reload: "Load again",
  open: "Open",
  openLead: "The broker regularly asks their producers to commit or roll back.",
  givenUp: "Expired",
  givenUpLead: "Their producers neither committed nor rolled back in time. The messages are not delivered, and are kept for up to a day for inspection.",
  limit: "How many",
  atMost: (n: number) => `At most ${number(n)} for each broker group`,
  begun: "Started",
  topic: "Topic",
  id: "Message id",
  checks: "Checks",
  next: "Next check",
  givenUpAt: "Expired",
  transaction: "Transaction",
  actions: "Actions",
  selectFirst: "Select transactions in the table first.",
  ending: "Ending the transactions",
  ends: {
    TRANSACTION_END_COMMIT: {
      verb: "Commit",
      selected: (n: number) => (n > 0 ? `Commit ${number(n)}` : "Commit selected"),
      title: (n: number) => (n === 1 ? "Commit the transaction" : `Commit ${number(n)} transactions`),
      what: (n: number) => (n === 1 ? "The message is delivered to the consumer groups of its topic." : `${number(n)} messages are delivered to the consumer groups of their topics.`),
      done: (n: number) => `${plural(n, "transaction was", "transactions were")} committed.`,
    },
    TRANSACTION_END_ROLLBACK: {
      verb: "Roll back",
      selected: (n: number) => (n > 0 ? `Roll back ${number(n)}` : "Roll back selected"),
      title: (n: number) => (n === 1 ? "Roll back the transaction" : `Roll back ${number(n)} transactions`),
      what: (n: number) => (n === 1 ? "The message is discarded: no consumer gets it." : `${number(n)} messages are discarded: no consumer gets them.`),
      done: (n: number) => `${plural(n, "transaction was", "transactions were")} rolled back.`,
    },
  },
  endedForGood: "The producer can then no longer decide. This cannot be undone.",
  noOpen: "No transaction is open.",
  noOpenHint: "No action is needed.",
  noGivenUp: "No expired transaction is stored.",
  noGivenUpHint: "No action is needed.",
};

export default transactions;
