// Types for the JSDoc comments. Those of the API are generated from its OpenAPI description by `npm run lint`.
import type { components, paths } from "./node_modules/.cache/api.js";

type RoutesWith<Method extends string> = { [R in keyof paths]: paths[R] extends Record<Method, object> ? R : never }[keyof paths];
type Content<T> = T extends { content: infer C } ? Exclude<C[keyof C], Api["StreamError"]> : never;

declare global {
  type Api = components["schemas"];
  type GetRoute = RoutesWith<"get">;
  type PostRoute = RoutesWith<"post">;
  type Answer<R extends keyof paths, M extends "get" | "post"> = paths[R][M] extends { responses: { 200: infer A } }
    ? Content<A>
    : never;
  type RequestBody<R extends keyof paths> = paths[R]["post"] extends { requestBody?: infer B } ? Partial<Content<B>> : never;

  type Params = Record<string, string | number | undefined>;
  type Markup = import("preact").ComponentChildren;
  type IconName = keyof typeof import("./web/third-party/icons.js").default;
  type Typing = { currentTarget: HTMLInputElement };
  type Ref<T> = { current: T | null };

  /** The newest answer, and the error of the newest attempt. */
  type Result<T> = { data?: T; error?: import("./web/lib/api.js").Failure };
}
