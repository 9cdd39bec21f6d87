import type en from "../../en/pages/login";
import type { Like } from "../../like";

const login: Like<typeof en> = {
  title: "登录",
  lead: "此节点启用了访问控制。",
  user: "用户",
  userHint: "用户名，即客户端的访问密钥（access key）。",
  secret: "密钥口令",
  submit: "登录",
  wrong: "用户不存在、密钥口令错误，或用户已停用。",
  withProvider: (provider) => `使用 ${provider} 登录`,
  orSecret: "或使用用户及其密钥口令登录：",
  finishing: "正在登录…",
  failed: "登录失败",
  rulesOf: (users) => `适用以下用户的规则：${users.join("、")}`,
};

export default login;
