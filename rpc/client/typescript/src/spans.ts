// Gives the GenAI spans that begin in a session its key and user, so that both reports of a call agree.
import { applicationRole, currentFields, isApplications, isPrivate, roleKey, users } from "./session.js";

/** What the processor uses of a span of OpenTelemetry's SDK. */
interface Span {
  readonly attributes: Record<string, unknown>;
  setAttribute(name: string, value: string): unknown;
}

/**
 * A span processor for OpenTelemetry's SDK, which takes processors only when a provider is created. The GenAI spans that
 * begin in a `session` get its key, its user, and the marks of a private chat and of `applicationCalls`, for every exporter.
 */
export const sessionSpanProcessor = {
  onStart(span: Span): void {
    if (span.attributes["gen_ai.operation.name"] === undefined) return;
    const fields = currentFields({});
    const [user] = users(fields);
    // A framework may have invented a key for this run.
    if (fields.session_key) span.setAttribute("gen_ai.conversation.id", fields.session_key);
    if (typeof user === "string" && !span.attributes["user.id"]) span.setAttribute("user.id", user);
    if (isPrivate(fields)) span.setAttribute("metadata.memory", "off");
    if (isApplications(fields)) span.setAttribute(`metadata.${roleKey}`, applicationRole);
  },
  onEnd(): void {},
  forceFlush: (): Promise<void> => Promise.resolve(),
  shutdown: (): Promise<void> => Promise.resolve(),
};
