import { useLayoutEffect, useRef, useState } from "./html.js";

/**
 * Returns a ref for an element, and the width of its content.
 * @returns {[Ref<HTMLElement>, number]}
 */
export function useWidth() {
  /** @type {Ref<HTMLElement>} */
  const ref = useRef(null);
  const [width, setWidth] = useState(0);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => requestAnimationFrame(() => setWidth(entry?.contentRect.width ?? 0)));
    if (ref.current) observer.observe(ref.current);
    return () => observer.disconnect();
  }, []);
  return [ref, width];
}
