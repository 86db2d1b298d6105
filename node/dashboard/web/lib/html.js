// Templates. Values become text nodes or attributes, never markup.
import htm from "../third-party/htm.js";
import { h } from "../third-party/preact.js";

export { h };
export const html = htm.bind(h);
export { useEffect, useErrorBoundary, useLayoutEffect, useMemo, useRef, useState } from "../third-party/hooks.js";
