import type { ComponentChildren, VNode } from "preact";
import { href, type Query } from "../router";

/** A link to a page of the console: `<Link to="topics/:name" params={{name}}>`. */
export function Link(props: {
  to: string;
  params?: Record<string, string | number>;
  query?: Query;
  class?: string;
  children: ComponentChildren;
}): VNode {
  return (
    <a href={href(props.to, props.params, props.query)} class={props.class}>
      {props.children}
    </a>
  );
}

/** The name of a topic, as a link to its page. In a table a long name wraps, and leaves room for the other columns. */
export const TopicLink = (props: { name: string }): VNode => <Link to="topics/:name" params={{ name: props.name }} class="name">{props.name}</Link>;

/** As `TopicLink`, for a consumer group. */
export const GroupLink = (props: { name: string }): VNode => <Link to="groups/:name" params={{ name: props.name }} class="name">{props.name}</Link>;
