// The Compose files from which a system was deployed.
import { empty, loaded, section } from "../components/page.js";
import { commandLine, copyButton, dotted, muted, time } from "../components/text.js";
import { post } from "../lib/api.js";
import { command } from "../lib/format.js";
import { h, html } from "../lib/html.js";
import { useAnswer, useQuery } from "../lib/query.js";

/** @param {string} name @param {string} text */
const fileSection = (name, text) =>
  section(name, html`<pre class="output source" tabindex="0">${text}</pre>`, copyButton(text, name));

/** @param {Api["DeployedProject"]} deployed */
function projectFiles({ system, project, at, by }) {
  if (!project) {
    return empty(
      "folder",
      "The files were not kept",
      "An earlier release made this deployment. The next deployment stores its files.",
    );
  }
  const files = project.files ?? {};
  const mainFilesFirst = new Set([...(project.main ?? []), ...Object.keys(files).toSorted()]);
  return [
    html`
      <div class="row wrap">
        <p class="small push">${muted(dotted(["Deployed ", time(at), ` by ${by}`], "reading the files is recorded in the audit log"))}</p>
        ${commandLine(command("config show", system))}
      </div>
    `,
    [...mainFilesFirst].map((name) => fileSection(name, files[name] ?? "")),
  ];
}

/** Each request is audited, so the files are requested again only after a deployment. @param {{status: Api["Status"]}} props */
function ProjectFiles({ status: { system, deployed } }) {
  const answer = useAnswer(() => post("/v1/project", { system }), `${system} ${deployed?.at}`);
  if (answer.error?.code === "not_found") {
    return empty("folder", "No Compose files", "This system was deployed from an HCL model.", command("config show", system));
  }
  return loaded(answer, projectFiles);
}

/** @param {{status: Api["Status"]}} props */
export const Files = ({ status }) =>
  loaded(useQuery("/v1/entrance"), ({ caller }) =>
    caller?.may_deploy
      ? h(ProjectFiles, { status })
      : empty("lock", "Only deployers and admins may read the files", "Compose files can contain passwords and tokens."),
  );
