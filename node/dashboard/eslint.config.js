import js from "@eslint/js";
import globals from "globals";

const MARKUP = "/^(innerHTML|outerHTML|insertAdjacentHTML|dangerouslySetInnerHTML)$/";
const message = "Logs, names and attributes must stay text.";

export default [
  { ignores: ["web/third-party"] },
  js.configs.recommended,
  {
    languageOptions: { globals: globals.browser },
    rules: {
      curly: ["error", "multi-line"],
      eqeqeq: "error",
      "no-var": "error",
      "prefer-const": "error",
      "no-nested-ternary": "error",
      "no-duplicate-imports": "error",
      "no-restricted-syntax": [
        "error",
        { selector: `Identifier[name=${MARKUP}]`, message },
        { selector: "TemplateElement[value.raw=/innerHTML/i]", message },
      ],
    },
  },
  { files: ["scripts/**", "test/**"], languageOptions: { globals: globals.node } },
];
