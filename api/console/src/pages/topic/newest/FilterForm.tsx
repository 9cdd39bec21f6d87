import type { VNode } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import { useText } from "../../../i18n";
import { setQuery } from "../../../router";
import { Button, TextField } from "../../../ui";
import type { Filter } from "./search";

/** The conditions. The address has those that apply. */
export function FilterForm(props: { filter: Filter }): VNode {
  const t = useText().newest;
  const { filter } = props;
  const [typed, setTyped] = useState(filter);
  // The address changed, by the back button or by a link.
  useLayoutEffect(() => setTyped(filter), [filter.key, filter.tag, filter.contains]);
  const change = (part: Partial<Filter>) => setTyped((all) => ({ ...all, ...part }));
  const submit = (event: Event) => {
    event.preventDefault();
    setQuery({ key: typed.key.trim(), tag: typed.tag.trim(), text: typed.contains }, { push: true });
  };
  return (
    <form class="newest-filter" role="search" onSubmit={submit}>
      <TextField label={t.key} value={typed.key} onChange={(key) => change({ key })} mono />
      <TextField label={t.tag} value={typed.tag} onChange={(tag) => change({ tag })} mono />
      <TextField label={t.contains} value={typed.contains} onChange={(contains) => change({ contains })} mono />
      <Button type="submit">{t.filter}</Button>
    </form>
  );
}
