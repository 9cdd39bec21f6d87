import { number } from "../../../format";
import type en from "../../en/pages/transactions";
import type { Like } from "../../like";

const transactions: Like<typeof en> = {
  title: "事务",
  lead: "生产者提交事务之后才会投递的消息。",
  reload: "重新加载",
  open: "未结束",
  openLead: "系统会定期向其生产者回查结果。",
  givenUp: "已过期",
  givenUpLead: "其生产者未及时提交或回滚。消息不会投递，最多保留一天以供查看。",
  limit: "数量",
  atMost: (n: number) => `每个 Broker 组最多 ${number(n)} 条`,
  begun: "开始时间",
  topic: "主题",
  id: "消息 ID",
  checks: "回查次数",
  next: "下次回查",
  givenUpAt: "过期时间",
  transaction: "事务 ID",
  actions: "操作",
  selectFirst: "请先在表格中选择事务。",
  ending: "正在结束事务",
  ends: {
    TRANSACTION_END_COMMIT: {
      verb: "提交",
      selected: (n: number) => (n > 0 ? `提交 ${number(n)} 个` : "提交所选"),
      title: (n: number) => `提交 ${number(n)} 个事务`,
      what: (n: number) => `${number(n)} 条消息将投递给其主题的消费者组。`,
      done: (n: number) => `已提交 ${number(n)} 个事务。`,
    },
    TRANSACTION_END_ROLLBACK: {
      verb: "回滚",
      selected: (n: number) => (n > 0 ? `回滚 ${number(n)} 个` : "回滚所选"),
      title: (n: number) => `回滚 ${number(n)} 个事务`,
      what: (n: number) => `${number(n)} 条消息将被丢弃，任何消费者都不会收到。`,
      done: (n: number) => `已回滚 ${number(n)} 个事务。`,
    },
  },
  endedForGood: "此后生产者无法再决定结果。此操作无法撤销。",
  noOpen: "没有未结束的事务。",
  noOpenHint: "无需处理。",
  noGivenUp: "当前没有保留的过期事务。",
  noGivenUpHint: "无需处理。",
};

export default transactions;
