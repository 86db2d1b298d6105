import { useLayoutEffect, useRef, useState } from "./html.js";

/**
 * Returns a ref for an element, and that element's width.
 * @returns {[Ref<HTMLElement>, number]}
 */
export function useWidth() {
  /** @type {Ref<HTMLElement>} */
  const ref = useRef(null);
  const [width, setWidth] = useState(0);
  useLayoutEffect(() => {
    const measure = () => setWidth(ref.current?.clientWidth ?? 0);
    const observer = new ResizeObserver(() => requestAnimationFrame(measure));
    if (ref.current) observer.observe(ref.current);
    measure();
    return () => observer.disconnect();
  }, []);
  return [ref, width];
}
