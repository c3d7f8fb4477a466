/** Formats an error and its causes as one line. Skips a cause that the text already ends with. */
export function explain(error: unknown): string {
  let text = messageOf(error);
  for (let cause = causeOf(error); cause !== undefined; cause = causeOf(cause)) {
    const message = messageOf(cause);
    if (!text.endsWith(message)) text += `: ${message}`;
  }
  return text;
}

function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

function causeOf(error: unknown): unknown {
  return error instanceof Error ? error.cause : undefined;
}
