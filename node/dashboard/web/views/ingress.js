// The published hosts of a system, and their newest requests.
import { maintenance as switchMaintenance } from "../actions/actions.js";
import { actionButton } from "../actions/button.js";
import { segmented } from "../components/controls.js";
import { bounded, table } from "../components/lists.js";
import { empty, loaded, partial, section } from "../components/page.js";
import { badge, notice, status } from "../components/status.js";
import { dotted, link, muted, nodeName, time, urlLink } from "../components/text.js";
import { bytes, clock, percent, rounded } from "../lib/format.js";
import { inLanguage } from "../lib/labels.js";
import { h, html } from "../lib/html.js";
import { useQuery } from "../lib/query.js";
import { serviceLink, useParam } from "../lib/router.js";

/** @type {Record<string, string>} */
const VERDICTS = { valid: "ok", pending: "running", failing: "warning", expired: "failed" };

/** @param {Api["Certificate"] | undefined} certificate */
function certificateNote(certificate) {
  if (!certificate) return muted("No TLS");
  const { state, source, not_after, failure, dns } = certificate;
  return [
    badge(VERDICTS[state] ?? state, `certificate ${state}`),
    muted(dotted(source, not_after && ["ends ", time(not_after)], failure, dns)),
  ];
}

/** @param {string} system @param {Api["IngressPath"]} path */
function destination(system, { backends, redirect, only_redirects, upstream, files }) {
  if (only_redirects) return "Only redirects";
  if (redirect) return `Redirect to ${redirect}`;
  if (upstream) return `${upstream}, outside the system`;
  if (backends.length === 0) return status("down", "an undeployed service");
  return backends.map(
    ({ service, port, container_port, share, upstreams }) => html`
      <div class="row wrap">
        ${link(serviceLink(system, service), files ? `files of ${files}` : `${service}:${container_port ?? port}`)}
        ${share < 1 && percent(share)}
        ${upstreams.length > 0 ? muted(`on ${upstreams.join(", ")}`) : status("down", "no instance is up")}
      </div>
    `,
  );
}

/** @param {Api["IngressPath"]} path */
const rules = ({ strip_prefix, protocol, allow, users, max_body, exact, text_prefix, forward_auth, affinity, compress }) =>
  dotted(
    exact && "only this path",
    text_prefix && "all paths that begin with this text",
    strip_prefix && "prefix stripped",
    protocol !== "http" && protocol,
    allow && `from ${allow.join(", ")}`,
    users && `password of ${users.join(", ")}`,
    max_body && `up to ${bytes(max_body)}`,
    forward_auth && `admitted by ${forward_auth}`,
    affinity && `affinity by ${affinity}`,
    compress && "compressed",
  );

/** @param {Api["DNSRecord"]} record */
function recordText({ value, node, foreign }) {
  const owner = foreign ? "foreign" : node;
  return owner ? `${value} (${owner})` : value;
}

/** @param {Api["Ingress"]} ingress */
const ways = ({ floating = [], records = [] }) =>
  [
    ...floating.map(({ address, node }) => `The floating address ${address} is on ${node ?? "no node"}.`),
    ...records.map(
      (kept) => `DNS (${kept.provider}): ${kept.host} leads to ${kept.records?.map(recordText).join(", ") || "nothing yet"}.`,
    ),
  ].map((line) => html`<div class="row wrap">${muted(line)}</div>`);

/** @param {Api["Ingress"]} ingress @param {boolean} alone whether the system has no other, so that its own button is enough */
function ingressSection(ingress, alone) {
  const { system, hosts, urls, certificates, maintenance, paths, nodes, faults = [] } = ingress;
  const serving = nodes.filter(({ fault }) => !fault).map(({ name }) => name);
  /** @param {string} url @param {number} i */
  const host = (url, i) => html`
    <div class="row wrap">${urlLink(url)}${certificateNote(certificates[i])}</div>
  `;
  const content = [
    urls.map(host),
    ways(ingress),
    faults.map((fault) => notice("warning", fault)),
    maintenance && notice("warning", "Clients see the maintenance page."),
    nodes.map(({ name, fault }) => fault && notice("warning", `Node ${name}: ${fault}`)),
    table(paths, [
      ["Path", ({ prefix }) => html`<code>${prefix}</code>`],
      ["Goes to", (path) => destination(system, path)],
      ["Rules", rules, "wide"],
    ]),
  ];
  return section(hosts[0] ?? "", content, [
    muted(`Served by ${serving.join(", ") || "no node"}`),
    !alone && actionButton(switchMaintenance(system, !maintenance, urls, hosts[0])),
  ]);
}

/** @param {number} code */
const statusCode = (code) => status(["warning", "failed"][Math.floor(code / 100) - 4] ?? "ok", String(code));

/** @param {Api["AccessEntry"][]} entries */
function requestTable(entries) {
  if (entries.length === 0) return empty("scroll-text", "No requests", "The newest 100 appear here.");
  return table(entries.toReversed(), [
    ["Time", ({ at }) => clock(at), "narrow"],
    ["Status", (entry) => statusCode(entry.status), "narrow"],
    ["Request", ({ method, host, path }) => html`<code>${method} ${host}${path}</code>`, "wide"],
    ["Answered by", ({ service, upstream, failure }) => dotted(upstream && `${service} on ${upstream}`, failure)],
    ["Client", ({ client }) => client, "minor"],
    ["Node", ({ node }) => nodeName(node), "minor"],
    ["Sent", ({ response_bytes }) => bytes(response_bytes), "number"],
    ["Took", ({ seconds }) => `${rounded(seconds * 1000)} ms`, "number"],
  ]);
}

/** @param {{system: string}} props */
function Requests({ system }) {
  const [show, setShow] = useParam("show");
  const log = useQuery("/v1/ingress/log", { system, status: show === "errors" ? 400 : undefined });
  return section(
    "Requests",
    loaded(log, ({ entries, missing }) => [partial(Object.keys(missing ?? {}).join(", ")), requestTable(entries)]),
    segmented("Which requests", ["all", "errors"], show || "all", setShow),
  );
}

/** @param {string} system */
const ingressExample = (system) =>
  inLanguage(system, "x-isonomia: {ingress: shop.example.org}", 'ingress "shop.example.org" { service = "web" }');

/** @param {{status: Api["Status"]}} props */
export const Ingress = ({ status: { system } }) =>
  loaded(useQuery("/v1/ingress", { system }), (all) =>
    all.length > 0
      ? [bounded(all, 10, (shown) => shown.map((ingress) => ingressSection(ingress, all.length === 1))), h(Requests, { system })]
      : empty("lock", "Nothing is published", html`To publish a service: <code>${ingressExample(system)}</code>`),
  );
