import { number } from "../../../format";
import type en from "../../en/pages/newest";
import type { Like } from "../../like";

const newest: Like<typeof en> = {
  tab: "消息",
  title: "最新消息",
  lead: "新消息会自动出现。在此查看不影响任何消费者。",
  key: "Key",
  tag: "Tag",
  contains: "消息体中的文本",
  filter: "筛选",
  view: "视图",
  asTable: "表格",
  withBodies: "消息体",
  place: (queue: number, offset: number) => `队列 ${queue}，位点 ${offset}`,
  messageGroup: "消息组",
  packed: "gzip 压缩",
  binary: "二进制数据（十六进制）：",
  whole: "完整的消息体见该消息的页面。",
  fresh: (n: number) => `${number(n)} 条新消息`,
  older: "显示更早的消息",
  all: "没有更早的消息了。",
  empty: "此主题中没有消息。",
  emptyHint: "新消息存储后会立即显示在这里，定时消息则在到期后显示。",
  noMatch: "未找到消息。",
  searched: (n: number, from: string) => `已查找 ${number(n)} 条消息，最早到 ${from}。`,
  searchOlder: "继续查找更早的消息",
  everywhere: "在整个主题中查找此 Key",
  compressed: (n: number) => `有 ${number(n)} 条消息的消息体经过压缩，节点不在其中查找文本。`,
  incomplete: "轻量主题过多，无法全部查找，此处仅显示有最新消息的那些。",
};

export default newest;
