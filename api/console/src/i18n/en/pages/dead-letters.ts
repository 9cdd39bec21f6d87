const deadLetters = {
  title: "Dead letters",
  lead: "Messages that a consumer group did not acknowledge within its attempts. Deleting the consumer group deletes them. Retention does, too, unless they come from a topic that keeps unacknowledged messages and have no retention of their own.",
  reload: "Load again",
  groups: "Consumer groups",
  group: "Consumer group",
  count: "Stored",
  consumer: "Lag and clients",
  toGroup: "Open the consumer group",
  countHint: "Includes dead letters that were retried, sent again or discarded, until retention deletes them.",
  countFailed: "unknown",
  counting: "Counting",
  show: "Which consumer groups",
  onlySome: "With dead letters",
  all: "All consumer groups",
  none: "There are no dead letters.",
  noneHint: "None of the consumer groups that you may list has any.",
};

export default deadLetters;
