package cli

import (
	"io"
	"strings"
	"testing"
)

func TestSeparateCommand(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ line, want, noted string }{
		{"exec web ls -la", "exec web -- ls -la", ""},
		{"--context far exec -it -u root -e A=b web sh -e x", "--context far exec -it -u root -e A=b web -- sh -e x", ""},
		{"exec web id -u", "exec web -- id -u", ""},
		{"exec db psql -h db -U ann --json", "exec db -- psql -h db -U ann --json", ""},
		{"run --rm web git log -1 -- file", "run --rm web -- git log -1 -- file", ""},
		{"exec web ls -w --system shop /", "exec web --system shop -- ls -w /", "--system"},
		{"run web rm -r x --dry-run", "run web --dry-run -- rm -r x", "--dry-run"},
		{"exec web id -u app", "", "--user"},
		{"exec web id -u app --system shop", "", "--user"},
		{"exec web id --user=app -", "", "--user"},
		{"exec web df --help", "", "--help"},
		{"exec web df -h", "exec web -- df -h", ""},
		{"exec db mysqldump -h db -uroot shop", "exec db -- mysqldump -h db -uroot shop", ""},
		{"exec db mysqldump -h db --user root shop", "exec db -- mysqldump -h db --user root shop", ""},
		{"exec db mysql -h db -u root", "exec db -- mysql -h db -u root", ""},
		{"exec db mysql -uroot", "exec db -- mysql -uroot", ""},
		{"exec db mysql -u=root", "exec db -- mysql -u=root", ""},
		{"exec db mysqldump -u root shop", "exec db -- mysqldump -u root shop", ""},
		{"exec db mysqldump -u root -- shop", "exec db -- mysqldump -u root -- shop", ""},
		{"exec web sort -u names", "", "--user"},
		{"exec db mysqldump -hdb shop --system live", "exec db --system live -- mysqldump -hdb shop", "--system"},
		{"run report build -u ann all --no-wait", "run report --no-wait -- build -u ann all", "--no-wait"},
		{"run web du -h /data", "run web -- du -h /data", ""},
		{"exec web -h", "", ""},
		{"exec web ls -- -l", "", "ls does not get the --"},
		{"run --rm web npm run migrate -- --force", "", "npm does not get the --"},
		{"exec web -- npm run migrate -- --force", "", ""},
		{"exec web -- ls -u app", "", ""},
		{"exec web --sytsem shop ls", "", ""},
		{"logs web db -x", "", ""},
	} {
		root := newRootCommand(newConsole(strings.NewReader(""), io.Discard, io.Discard, func(string) string { return "" }))
		args, note := insertDashesBeforeCommand(root, strings.Fields(test.line))
		if test.want == "" {
			test.want = test.line
		}
		if got := strings.Join(args, " "); got != test.want || !strings.Contains(note, test.noted) || (note == "") != (test.noted == "") {
			t.Errorf("%s: got %s, with the note %q", test.line, got, note)
		}
	}
}

func TestComposeVerbsNameOurs(t *testing.T) {
	t.Parallel()
	for line, ours := range map[string]string{"build web": "isonomia up --build", "ls": "isonomia status --all"} {
		wantContains(t, invoke(t, newFakeNode(t), strings.Fields(line)).err, ours)
	}
}
