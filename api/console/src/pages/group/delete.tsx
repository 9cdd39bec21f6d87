import type { VNode } from "preact";
import { groups as calls } from "../../api/calls";
import type { DescribeGroupResponse } from "../../api/types";
import { useText } from "../../i18n";
import { href, navigate } from "../../router";
import { Confirm, toast } from "../../ui";
import { Ended } from "../parts/Ended";

/** Deletes a consumer group. The user must type its name. */
export function DeleteGroup(props: { data: DescribeGroupResponse; lag: number | undefined; onClose: () => void }): VNode {
  const t = useText().group;
  const { name } = props.data.group;
  const clients = props.data.clients.length;
  const remove = async () => {
    await calls.remove(name);
    toast.done(t.deleted(name));
  };
  return (
    <Confirm title={t.deleteTitle(name)} name={name} action={t.remove} onConfirm={remove} onDone={() => navigate(href("groups"))} onClose={props.onClose}>
      <p>{props.lag === undefined ? t.deleteProgress : t.deleteLag(props.lag)}</p>
      {clients > 0 && <p><strong>{t.deleteClients(clients)}</strong></p>}
      <p>{t.deleteLetters}</p>
      <Ended act={{ kind: "KIND_DELETE_GROUP", group: name }} />
    </Confirm>
  );
}
