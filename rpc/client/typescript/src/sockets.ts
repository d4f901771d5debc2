// Records Realtime and Live connections at their sockets.
import { hostOf } from "./capture.js";
import { credentialsOf } from "./credentials.js";
import { parse } from "./json.js";
import type { Target } from "./memory.js";
import { type Call, currentFields } from "./session.js";
import { markRecorded } from "./unrecorded.js";
import type { Connection } from "./voice.js";
import { Live } from "./voice-google.js";
import { Realtime } from "./voice-openai.js";

interface Closed {
  code?: number;
  reason?: string;
}

/** A WebSocket, or the data channel of WebRTC. */
interface Socket {
  url?: string;
  send(frame: unknown, ...rest: unknown[]): unknown;
  addEventListener(type: "close", listener: (event: Closed) => void): void;
}

/** An OpenAIRealtimeWS or OpenAIRealtimeWebSocket, or the transport of the Agents SDK's RealtimeSession. */
interface Emitter {
  socket?: Socket;
  connectionState?: { websocket?: Socket; dataChannel?: Socket };
  on(type: string, listener: (event: unknown) => void): unknown;
  close(...args: unknown[]): unknown;
}

export interface RealtimeOwner extends Partial<Emitter> {
  url?: URL;
  transport?: Emitter;
  currentAgent?: { name: string };
}

export function isRealtime(owner: RealtimeOwner): boolean {
  const isOtherApi = "_client" in owner; // a ResponsesWS or a LiveWS
  const isSocket = owner.url && owner.socket && owner.on && !isOtherApi;
  const isAgentSession = owner.transport?.connectionState && owner.currentAgent;
  return Boolean(isSocket || isAgentSession);
}

const describe = ({ code, reason }: Closed): string => `closed${code ? ` with code ${code}` : ""} ${reason ?? ""}`.trim();

function observeSends(socket: Pick<Socket, "send">, connection: Connection): void {
  const send = socket.send.bind(socket);
  socket.send = (frame, ...rest) => {
    if (typeof frame === "string") connection.sent(parse(frame));
    return send(frame, ...rest);
  };
}

/** Reads the parsed events, which the SDKs emit before the application's listeners for each type can close the socket. */
export function recordRealtime(owner: RealtimeOwner, target: Target): void {
  const emitter = owner.transport ?? (owner as Emitter);
  const fields = currentFields(target.fields);
  let socket: Socket | undefined;
  let connection: Connection | undefined;
  // Each reconnection has a new socket, and begins a new conversation.
  const follow = (): void => {
    const next = emitter.socket ?? emitter.connectionState?.websocket ?? emitter.connectionState?.dataChannel;
    if (!next || next === socket) return;
    const address = next.url ?? "";
    const opened = new Realtime(target.queue, { ...currentFields(fields), host: hostOf(address) }, credentialsOf(address));
    opened.agentFields = (): Call => (owner.currentAgent ? { agent: owner.currentAgent.name, infer_handoffs: true } : {});
    observeSends(next, opened);
    next.addEventListener("close", (event) => opened.finish(describe(event)));
    socket = next;
    connection = opened;
  };
  follow();
  if (!owner.transport) markRecorded(emitter);
  emitter.on(owner.transport ? "connection_change" : "reconnected", follow);
  emitter.on(owner.transport ? "*" : "event", (event) => {
    follow();
    connection?.received(event);
  });
  const close = emitter.close.bind(emitter);
  emitter.close = (...args) => {
    connection?.finish();
    return close(...args);
  };
}

interface Callbacks {
  onmessage(event: { data: string | Blob | BufferSource }): void;
  onclose(event: Closed): void;
}

export interface GoogleLive {
  webSocketFactory?: { create(url: string, headers: Record<string, string>, callbacks: Callbacks): Pick<Socket, "send"> & { close(): void } };
}

export function recordLive(live: GoogleLive, target: Target): void {
  const factory = live.webSocketFactory;
  if (!factory) return target.queue.warnUnrecorded("the Live connections of this version of @google/genai");
  const decoder = new TextDecoder();
  live.webSocketFactory = {
    create(url, headers, callbacks) {
      const connection = new Live(target.queue, { ...currentFields(target.fields), host: hostOf(url) }, credentialsOf(url, headers));
      const receive = (text: string): void => connection.received(parse(text));
      const socket = factory.create(url, headers, {
        ...callbacks,
        onmessage(event) {
          const { data } = event;
          if (data instanceof Blob) data.text().then(receive, () => {});
          else receive(typeof data === "string" ? data : decoder.decode(data));
          callbacks.onmessage(event);
        },
        onclose(event) {
          connection.finish(describe(event));
          callbacks.onclose(event);
        },
      });
      observeSends(socket, connection);
      const close = socket.close.bind(socket);
      socket.close = () => {
        connection.finish();
        close();
      };
      return socket;
    },
  };
}
