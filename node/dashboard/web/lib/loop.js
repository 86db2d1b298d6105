// Work that repeats while the tab is visible. A hidden tab holds no connection.

/** @param {number} ms */
export const sleep = (ms) => new Promise((resolve) => void setTimeout(resolve, ms));

/**
 * Starts the task whenever the tab becomes visible, and aborts it when the tab is hidden. Returns the function that ends this.
 * @param {(signal: AbortSignal) => unknown} task
 */
export function whileVisible(task) {
  let controller = new AbortController();
  function restart() {
    controller.abort();
    controller = new AbortController();
    if (!document.hidden) task(controller.signal);
  }
  document.addEventListener("visibilitychange", restart);
  restart();
  return () => {
    document.removeEventListener("visibilitychange", restart);
    controller.abort();
  };
}
