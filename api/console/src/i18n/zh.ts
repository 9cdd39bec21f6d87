import type { Texts } from "./en";
import common from "./zh/common";
import shell from "./zh/shell";
import ui from "./zh/ui";
import access from "./zh/pages/access";
import accessUser from "./zh/pages/access-user";
import cluster from "./zh/pages/cluster";
import clusterGroup from "./zh/pages/cluster-group";
import deadLetters from "./zh/pages/dead-letters";
import deadLettersGroup from "./zh/pages/dead-letters-group";
import doctor from "./zh/pages/doctor";
import ended from "./zh/pages/ended";
import exporting from "./zh/pages/exporting";
import group from "./zh/pages/group";
import groups from "./zh/pages/groups";
import login from "./zh/pages/login";
import message from "./zh/pages/message";
import messages from "./zh/pages/messages";
import mirrors from "./zh/pages/mirrors";
import newest from "./zh/pages/newest";
import oldMessages from "./zh/pages/old-messages";
import overview from "./zh/pages/overview";
import sentences from "./zh/sentences";
import stuck from "./zh/pages/stuck";
import timers from "./zh/pages/timers";
import topic from "./zh/pages/topic";
import topics from "./zh/pages/topics";
import transactions from "./zh/pages/transactions";

// The type comes from the English texts: a missing text does not compile.
const zh: Texts = {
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

export default zh;
