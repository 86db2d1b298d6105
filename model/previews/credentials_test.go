package previews

import "testing"

func TestCopyMustNotHaveAPasswordOfItsSource(t *testing.T) {
	source := map[string][]byte{"DB_PASSWORD": []byte("p@ss w0rd"), "DB_USER": []byte("shop"), "MAIL_URL": []byte("smtp://me:letters@mail"), "key": []byte("of a file"),
		"DSN": []byte("https://abc@errors.test/1"), "text--web--environment": []byte("pg://app:written@db")}
	for _, test := range []struct {
		name, value string
		isShared    bool
	}{
		{"DB_PASSWORD", "p@ss w0rd", true},
		{"PGPASSWORD", "p@ss w0rd", true},
		{"URL", "postgres://other:p%40ss%20w0rd@elsewhere/copy", true},
		{"URL", "redis://:p@ss w0rd@cache", true},
		{"URL", "jdbc:postgresql://db/shop?user=shop&password=letters&ssl=true", true},
		{"URL", "Server=db;Pwd=letters;", true},
		{"MAIL_URL", "smtps://me:letters@other:465", true},
		{"MAIL_PASSWORD", "letters", true},
		{"key", "of a file", true},
		{"DSN", "https://abc@errors.test/1", true},
		{"DB_PASSWORD", "shop", true},
		{"DB_PASSWORD", "written", false},
		{"UNSET_TOKEN", "", false},
		{"MAIL_URL", "smtp://me:own@mail", false},
		{"URL", "postgres://letters@db:5432/letters", false},
	} {
		if shared := SharedCredentials(map[string][]byte{test.name: []byte(test.value)}, source); len(shared) > 0 != test.isShared {
			t.Errorf("%s=%s: shared are %v", test.name, test.value, shared)
		}
	}
}
