// The tool runs of one model call. They go with the call if it is still unsent, and otherwise in a second report of it.
import type { Schemas } from "./api.js";
import { object } from "./json.js";
import type { Queue } from "./queue.js";
import type { Call } from "./session.js";

export type Execution = Schemas["ToolExecution"];

/** The server's limit for one report. */
export const maxExecutions = 1000;

export class ToolRuns {
  readonly #unsent: Execution[];
  #recorded?: { queue: Queue; names: Call };

  constructor(ofInput: Execution[]) {
    this.#unsent = [...ofInput];
  }

  add(execution: Execution): void {
    this.#unsent.push(execution);
    this.#amend();
  }

  /** Removes and returns the runs for one report. */
  take(): Execution[] {
    return this.#unsent.splice(0, maxExecutions);
  }

  recorded(queue: Queue, call: Call, { session_id }: Schemas["RecordCallResponse"]): void {
    const { id, responseId } = object(call.output);
    const call_id = id ?? responseId;
    if (typeof call_id === "string") this.#recorded = { queue, names: { call_id, session_id } };
    this.#amend();
  }

  #amend(): void {
    while (this.#recorded && this.#unsent.length > 0) {
      const report = { ...this.#recorded.names, tool_executions: this.take() };
      const label = `the tool runs of ${report.call_id}`;
      this.#recorded.queue.submit({ label, bytes: JSON.stringify(report).length, build: () => report, isAmendment: true });
    }
  }
}
