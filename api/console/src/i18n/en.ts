// One file for each page, so that several people can write pages at the same time. A text with values is a function.
import type { Like } from "./like";
import common from "./en/common";
import shell from "./en/shell";
import ui from "./en/ui";
import access from "./en/pages/access";
import accessUser from "./en/pages/access-user";
import cluster from "./en/pages/cluster";
import clusterGroup from "./en/pages/cluster-group";
import deadLetters from "./en/pages/dead-letters";
import deadLettersGroup from "./en/pages/dead-letters-group";
import doctor from "./en/pages/doctor";
import ended from "./en/pages/ended";
import exporting from "./en/pages/exporting";
import group from "./en/pages/group";
import groups from "./en/pages/groups";
import login from "./en/pages/login";
import message from "./en/pages/message";
import messages from "./en/pages/messages";
import mirrors from "./en/pages/mirrors";
import newest from "./en/pages/newest";
import oldMessages from "./en/pages/old-messages";
import overview from "./en/pages/overview";
import sentences from "./en/sentences";
import stuck from "./en/pages/stuck";
import timers from "./en/pages/timers";
import topic from "./en/pages/topic";
import topics from "./en/pages/topics";
import transactions from "./en/pages/transactions";

const en = {
  common,
  shell,
  ui,
  access,
  accessUser,
  cluster,
  clusterGroup,
  deadLetters,
  deadLettersGroup,
  doctor,
  ended,
  exporting,
  group,
  groups,
  login,
  message,
  messages,
  mirrors,
  newest,
  oldMessages,
  overview,
  sentences,
  stuck,
  timers,
  topic,
  topics,
  transactions,
};

/** All texts of the console, in any language. */
export type Texts = Like<typeof en>;

export default en;
