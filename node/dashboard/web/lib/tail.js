// The newest lines of logs, events or the audit log.
import { Failure, stream } from "./api.js";
import { useEffect, useState } from "./html.js";
import { sleep, whileVisible } from "./loop.js";
import { withParams } from "./router.js";
import { withStreamSlot } from "./slots.js";

const RETRY_MS = 2000;
const RENDER_MS = 150; // a flood of lines is drawn only so often

/**
 * A followed stream that breaks is read anew, so no line is doubled or left out.
 * @template {"/v1/logs" | "/v1/events" | "/v1/audit"} R
 * @param {R} route @param {Params & {tail: number}} params
 * @param {string} sources the stream is opened again when this changes
 * @returns {Result<Answer<R, "get">[]> & {unanswered?: string}}
 */
export function useTail(route, params, sources = "") {
  const [result, setResult] = useState({});

  /** @param {AbortSignal} signal @param {boolean} follow */
  async function read(signal, follow) {
    const { unanswered, batches } = await stream(route, { ...params, follow: Number(follow) }, signal);
    /** @type {Answer<R, "get">[]} */
    let data = [];
    let timer = follow ? setTimeout(publish, RENDER_MS) : 0;
    function publish() {
      clearTimeout(timer);
      timer = 0;
      if (!signal.aborted) setResult({ data, unanswered });
    }
    for await (const batch of batches) {
      data = data.concat(batch).slice(-params.tail);
      if (follow) timer ||= setTimeout(publish, RENDER_MS);
    }
    publish();
  }

  /** @param {AbortSignal} signal */
  async function keepReading(signal) {
    for (; !signal.aborted; await sleep(RETRY_MS)) {
      try {
        if (!params.follow) return await read(signal, false);
        await withStreamSlot((mayStayOpen) => read(signal, mayStayOpen));
      } catch (error) {
        const failure = Failure.from(error);
        if (!signal.aborted) setResult((last) => ({ ...last, error: failure }));
        if (failure.code === "denied") return; // each try would be audited
      }
    }
  }

  useEffect(() => whileVisible(keepReading), [withParams(route, params), sources]);
  return result;
}
