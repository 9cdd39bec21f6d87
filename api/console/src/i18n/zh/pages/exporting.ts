import { number } from "../../../format";
import type en from "../../en/pages/exporting";
import type { Like } from "../../like";

const exporting: Like<typeof en> = {
  open: "导出……",
  title: "导出消息",
  action: "导出",
  running: "正在导出",
  ofTopic: "文件包含符合筛选条件的最新消息及其完整的消息体，按从旧到新排列。",
  ofSearch: "文件包含全部查询结果，也包括其他页的结果。",
  ofChosen: (n: number) => `文件包含选中的 ${number(n)} 条死信。`,
  ofDeadLetters: "文件包含符合筛选条件的全部死信，也包括其他页的死信。",
  format: "格式",
  formats: { jsonl: "JSON Lines", commas: "CSV（逗号分隔）", semicolons: "CSV（分号分隔）" },
  jsonlHint: "保留每个字节。可用 `ledgermq send TOPIC --from-file FILE` 重新发送这些消息。",
  csvHint: "用于电子表格。如果电子表格把小数写作 1,5，请选择分号分隔。形似公式、数字或日期的文本前会加一个单引号。每个单元格最多 32,000 个字符。",
  most: "最多导出的消息数",
  mostHint: "留空：全部。",
  mostWrong: "请输入大于 0 的整数，或留空。",
  done: (n: number) => (n === 0 ? "未找到消息，因此没有保存文件。" : `已导出 ${number(n)} 条消息。`),
  incomplete: (n: number) => `已导出 ${number(n)} 条消息。节点未能查找全部消息，因此可能有遗漏。`,
};

export default exporting;
