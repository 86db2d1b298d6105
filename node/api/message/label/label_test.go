package label

import "testing"

var wiki = Set{Compose: true, Services: map[string]string{
	"volume-db": Volume("db"), "volume-db-data": Volume("db_data"), "dir-data-images": Mount("./data/images"), "files-shared": Mount("../shared"),
	"volume-cache": Volume("cache"), "my-app": "my_app", "data": "Data", "dir-my-files": Mount("./my files"),
}, HasData: func(service string) bool { return service == "cache" }}

func TestIn(t *testing.T) {
	for stored, shown := range map[string]string{
		"dir-data-images and volume-db-data lose writes":              "mount ./data/images and volume db_data lose writes",
		"the package files-shared changed":                            "the mount ../shared changed",
		"the volume volume-db is full; so is volume-db.":              "the volume db is full; so is volume db.",
		"(placed as one: volume-db, db)":                              "(placed as one: volume db, db)",
		"port p80: 8081 instead of 8080":                              "port 80: 8081 instead of 8080",
		"/ goes to web:p80":                                           "/ goes to web:80",
		"port 8080 (p80) is taken by wiki.p443":                       "port 8080 (for port 80) is taken by wiki:443",
		"isonomia restore volume-db; volume-db then restarts":         "isonomia restore db; volume db then restarts",
		"isonomia snapshot --system my-app volume-cache dir-my-files": "isonomia snapshot --system my-app volume:cache './my files'",
		"isonomia undeploy volume-db my-app":                          "isonomia undeploy volume:db my_app",
		"add --service volume-db":                                     "add --service volume:db",
		"add --import volume-db=PATH.":                                "add --import db=PATH.",
		"see volume-db-data@3":                                        "see db_data@3",
		`service "volume-db" and service "my-app"`:                    `volume db and service "my_app"`,
		"volume-db's data is in system my-app":                        "volume db's data is in system my-app",
		"volume-db: not ready; last output: volume-db (p80)":          "volume db: not ready; last output: volume-db (p80)",
	} {
		if got := wiki.In(stored); got != shown {
			t.Errorf("%q is shown as %q, not as %q", stored, got, shown)
		}
		if got := wiki.In(shown); got != shown {
			t.Errorf("a second pass changes %q to %q", shown, got)
		}
		if got := (Set{}).In(stored); got != stored {
			t.Errorf("in an HCL system, %q becomes %q", stored, got)
		}
	}
	for _, text := range []string{"", " ", "...", "its data is lost",
		"/var/lib/isonomia/state/wiki/volume-db is full", "volume-db2 and my-volume-db", "the p95 is 2 s", "port p080"} {
		if got := wiki.In(text); got != text {
			t.Errorf("%q becomes %q", text, got)
		}
	}
}

func TestNamesLeadBackToTheirService(t *testing.T) {
	isService := func(name string) bool { return name == "db" || name == "cache" || name == "my-app" || name == "data" }
	for service := range wiki.Services {
		if name := wiki.Name(service); wiki.ResolveData(name, isService) != service || name == service {
			t.Errorf("%s is called %q in commands for data", service, name)
		}
		if name := wiki.ExplicitName(service); wiki.Resolve(name, isService) != service || name == service {
			t.Errorf("%s is called %q in other commands", service, name)
		}
	}
	if got := wiki.Resolve("db", isService); got != "db" {
		t.Errorf("the name of the service db means %s", got)
	}
}

func TestFind(t *testing.T) {
	for typed, service := range map[string]string{
		"db_data": "volume-db-data", "volume db_data": "volume-db-data", "./data/images": "dir-data-images", "./data/images/": "dir-data-images",
		"../shared": "files-shared", "./db": "", "images": "", "volume-db": "", "": "",
	} {
		if got := wiki.Find(typed); got != service {
			t.Errorf("%q means %q, not %q", typed, got, service)
		}
	}
}
