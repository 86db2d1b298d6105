package compose

import (
	"fmt"
	"strings"
	"testing"
)

// TestNoSettingShowsASecret finds a new setting that takes any text, and that clearTexts lacks.
func TestNoSettingShowsASecret(t *testing.T) {
	t.Parallel()
	keysByPlace := map[string][]string{
		"{ingress: {host: a.test, port: 80, SETTING}}": blockAttributeNames("ingress"),
		"{backups: {SETTING}}":                         blockAttributeNames("state"),
		"{on_demand: {SETTING}}":                       blockAttributeNames("on_demand"),
		"{SETTING}":                                    {keyAnonymise, keyInPreviews, "schedule", "start_deadline", "database"},
	}
	for place, keys := range keysByPlace {
		for _, key := range keys {
			for _, value := range []string{`"$A"`, `[x, "-p$A"]`, `{X-Y: "is $A"}`} {
				settings := strings.Replace(place, "SETTING", key+": "+value, 1)
				m := load(t, fmt.Sprintf("%s    volumes: [data:/v]\n    x-isonomia: %s\nvolumes: {data: }", web, settings), files{".env": "A='hush hush'"}).Translate(nil)
				if !m.Diagnostics.HasErrors() && strings.Contains(string(m.Source.Files[ModelFile]), "hush") {
					t.Errorf("the model shows the variable in %s", settings)
				}
			}
		}
	}
}

func TestVariablesInSettings(t *testing.T) {
	t.Parallel()
	env := files{".env": "A=hush\nHOST=a.test\nPORT=80\nINNER=x\nURL=hush-$INNER\nLABEL=traefik.http.middlewares.h.headers.customrequestheaders.X-Key=hush", "base.yaml": "services: {base: {x-isonomia: {anonymise: scrub $A}}}"}
	ingress := func(settings string) string {
		return web + "    x-isonomia: {ingress: [{host: b.test, port: 80}, {host: $HOST, port: $PORT, " + settings + "}]}"
	}
	traefik := func(label string) string {
		return "services:\n" + labelled("web", "R.a.rule=Host('${HOST}')", "R.a.middlewares=h", label)
	}
	for yaml, want := range map[string]string{ // a part of the model, or of the refusal
		web + "    x-isonomia: {anonymise: scrub -p$A}":                                       "Write $$A",
		web + "    x-isonomia: {anonymise: scrub -p$$A $COMPOSE_PROJECT_NAME}":                "scrub -p$A my_shop",
		web + "    extends: {file: base.yaml, service: base}":                                 "Write $$A",
		"x-more: &more {anonymise: [scrub, $URL]}\n" + web + "    x-isonomia: {<<: *more}":    "Write $$URL",
		web + "  off: {image: web, profiles: [off], x-isonomia: {anonymise: scrub $A}}":       `service "web"`,
		web + "    volumes: [v:/v]\nvolumes: {v: }\nx-isonomia: {backups: {verify: [x, $A]}}": "Write $$A",
		web + "    logging: {driver: journald, options: {tag: $A}}":                           "value of A",
		ingress(`approve_hosts: "/check?key=$A"`):                                             "request_headers",
		ingress(`approve_hosts: "/check/$PORT"`):                                              "/check/80",
		ingress(`forward_auth: "web:80/verify?key=$A"`):                                       "value of A",
		ingress(`forward_auth: "web:$PORT/verify?rd=https://login.$HOST"`):                    "rd=https://login.a.test",
		ingress(`request_headers: {Authorization: "Bearer $A", Host: $HOST, X-Mode: fast}`):   `Host" = "a.test", "X-Mode" = "fast"`,
		ingress(`headers: {X-Url: $URL}`):                                                     "${secret.INNER}",
		traefik("M.h.headers.customRequestHeaders.Authorization=Bearer $A"):                   "${secret.A}",
		traefik("M.h.headers.contentSecurityPolicy=$A"):                                       "= secret.A",
		traefik("$LABEL"): "= secret.text--web--header--x-key",
		web + "    expose: [80]\n    labels: {traefik.enable: true, traefik.http.routers.a.rule: Host(`a.test`), traefik.http.routers.a.middlewares: h, " +
			"traefik.http.middlewares.h.headers.customresponseheaders.X-Key: $A}": "= secret.A",
	} {
		m := load(t, yaml, env).Translate(nil)
		got := string(m.Source.Files[ModelFile])
		for _, d := range m.Diagnostics {
			got += d.Summary + " " + d.Hint + "\n"
		}
		if !strings.Contains(got, want) || strings.Contains(got, "hush") {
			t.Errorf("%s\nwant %s, and no value, in\n%s", yaml, want, got)
		}
	}
}
