// Over HTTP/1.1 a browser opens six connections to a host, for all of its windows together. Streams that stay open get only some of
// them, so that queries and actions never wait behind streams. A window that gets none asks repeatedly instead.

const SLOTS = 3;

const isMultiplexed = performance
  .getEntriesByType("navigation")
  .some((entry) => entry instanceof PerformanceNavigationTiming && /^h[23]/.test(entry.nextHopProtocol));

/**
 * Returns the function that gives the lock back, or null if it is taken. The browser frees the locks of a window that is closed.
 * @param {string} name
 * @returns {Promise<(() => void) | null>}
 */
const tryLock = (name) =>
  new Promise((resolve) => {
    navigator.locks
      .request(name, { ifAvailable: true }, (lock) =>
        lock ? new Promise((release) => resolve(() => release(null))) : resolve(null),
      )
      .catch(() => resolve(null)); // a browser that forbids storage has no locks
  });

/**
 * Runs a task that reads a stream, and tells it whether it may keep the stream open.
 * @param {(mayStayOpen: boolean) => Promise<void>} read
 */
export async function withStreamSlot(read) {
  if (isMultiplexed) return read(true);
  for (let slot = 0; slot < SLOTS; slot++) {
    const release = await tryLock(`isonomia.stream.${slot}`);
    if (release) return read(true).finally(release);
  }
  return read(false);
}
