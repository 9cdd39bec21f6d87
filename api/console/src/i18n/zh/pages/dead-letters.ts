import type en from "../../en/pages/dead-letters";
import type { Like } from "../../like";

const deadLetters: Like<typeof en> = {
  title: "死信",
  lead: "消费者组多次收到但未确认的消息。删除消费者组会同时删除其死信。保留策略也会删除死信，除非它们来自保留未确认消息的主题，且未单独设置保留策略。",
  reload: "重新加载",
  groups: "消费者组",
  group: "消费者组",
  count: "保留数",
  consumer: "积压和客户端",
  toGroup: "打开消费者组",
  countHint: "保留数包括已重试、已重新发送或已丢弃的死信，直到保留策略将其删除。",
  countFailed: "未知",
  counting: "正在统计",
  show: "显示哪些消费者组",
  onlySome: "有死信的消费者组",
  all: "所有消费者组",
  none: "没有死信。",
  noneHint: "您可查看的消费者组都没有死信。",
};

export default deadLetters;
