// The pages of the navigation.

/** @type {{path: string, name: string, icon: IconName}[]} */
export const PAGES = [
  { path: "", name: "Overview", icon: "layout-dashboard" },
  { path: "nodes", name: "Nodes", icon: "server" },
  { path: "backups", name: "Backups", icon: "archive" },
  { path: "alerts", name: "Alerts", icon: "bell" },
  { path: "events", name: "Events", icon: "activity" },
  { path: "audit", name: "Audit", icon: "shield-check" },
];
