import type { ComponentType } from "preact";
import Access from "./pages/access/page";
import AccessUser from "./pages/access/user";
import Cluster from "./pages/cluster/page";
import ClusterGroup from "./pages/cluster/group";
import DeadLetters from "./pages/dead-letters/page";
import DeadLettersGroup from "./pages/dead-letters/group";
import Doctor from "./pages/doctor";
import Group from "./pages/group/page";
import Groups from "./pages/groups/page";
import Login from "./pages/login";
import Message from "./pages/message/page";
import Messages from "./pages/messages/page";
import Mirrors from "./pages/mirrors/page";
import OldMessages from "./pages/old-messages/page";
import Overview from "./pages/overview/page";
import StuckPage from "./pages/stuck";
import Timers from "./pages/timers/page";
import Topic from "./pages/topic/page";
import Topics from "./pages/topics/page";
import Transactions from "./pages/transactions";
import { match, type PageProps } from "./router";

/** All pages. To add one, import it above and add one line here. */
export const routes: readonly [pattern: string, page: ComponentType<PageProps>][] = [
  ["", Overview],
  ["cluster", Cluster],
  ["cluster/groups/:group", ClusterGroup],
  ["topics", Topics],
  ["topics/:name", Topic],
  ["groups", Groups],
  ["groups/:name", Group],
  ["messages", Messages],
  ["messages/:id", Message],
  ["dead-letters", DeadLetters],
  ["dead-letters/:group", DeadLettersGroup],
  ["stuck", StuckPage],
  ["timers", Timers],
  ["transactions", Transactions],
  ["mirrors", Mirrors],
  ["old-messages", OldMessages],
  ["access", Access],
  ["access/:user", AccessUser],
  ["doctor", Doctor],
  ["login", Login],
];

/** The page for a path, if there is one. */
export function findPage(path: string): { page: ComponentType<PageProps>; params: Record<string, string> } | null {
  for (const [pattern, page] of routes) {
    const params = match(pattern, path);
    if (params) return { page, params };
  }
  return null;
}
