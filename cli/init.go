package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/internal/compose"
	"github.com/isonomia-mesh/isonomia/cli/internal/scaffold"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/ignore"
	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// initResult is what isonomia init prints.
type initResult struct {
	scaffold.Guess
	Written []string `json:"written"`
	Next    []string `json:"next"` // commands
}

func newInitCommand(c *console) *cobra.Command {
	return &cobra.Command{
		Use:   "init [DIR]",
		Short: "Write a first model for the project in a directory",
		Long: "Write services.hcl for the project in DIR, by default the current directory. It recognises Go, Rust, Python, Node.js, a Procfile,\n" +
			"a Dockerfile, a static site and a lone executable. For anything else it writes an example that runs.\n\n" +
			"It also writes .isonomiaignore, which keeps .git, .env and keys on this machine. It changes no existing file, and needs no cluster.",
		Example:           "  isonomia init\n  isonomia init hello && isonomia dev hello",
		Args:              between(0, 1),
		ValidArgsFunction: cobra.FixedCompletions(nil, cobra.ShellCompDirectiveFilterDirs),
		RunE: func(_ *cobra.Command, args []string) error {
			dir := "."
			if len(args) > 0 {
				dir = filepath.Clean(args[0])
			}
			r, err := c.initProject(dir)
			if err != nil {
				return err
			}
			if c.json {
				return c.printJSON(r)
			}
			_, err = fmt.Fprint(c.out, cleanText(r.text()))
			return err
		},
	}
}

func (c *console) initProject(dir string) (r initResult, err error) {
	abs, err := filepath.Abs(dir)
	if err != nil {
		return r, err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return r, usagef("name the directory of your project", "%v", err)
	}
	if err := checkNoModel(dir); err != nil {
		return r, err
	}
	r.Guess = scaffold.Detect(os.DirFS(dir), filepath.Base(abs))
	if assumed := r.Listening(); assumed != "" {
		r.Notes = append([]string{assumed}, r.Notes...)
	}
	if file := compose.FileIn(dir); file != "" {
		r.Notes = append([]string{c.hinted("There is a Compose file, which needs no model: isonomia deploy ") + shellword.Quote(filepath.ToSlash(file)) +
			". To deploy it by its directory, remove " + scaffold.ModelFile + "."}, r.Notes...)
	}
	r.Next = c.stepsAfterInit(r.Guess, dir)
	if pkg := r.PackageDir(); pkg != "" { // first, so that no failure leaves a model that would send keys
		if err := r.protect(filepath.Join(dir, pkg)); err != nil {
			return r, err
		}
	}
	err = r.write(filepath.Join(dir, scaffold.ModelFile), r.Model())
	return r, err
}

func checkNoModel(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if name := strings.ToLower(e.Name()); config.IsModelFile(name) && !strings.HasPrefix(name, ".") { // a file system may ignore case
			return &api.Error{Code: api.CodeConflict, Message: filepath.Join(dir, e.Name()) + " exists, so nothing was written",
				Hint: "All *.hcl files of a directory are its model. Edit that file, or move it away."}
		}
	}
	return err
}

// protect writes the ignore file of the package in dir, or checks the one that exists.
func (r *initResult) protect(dir string) error {
	file, private := filepath.Join(dir, ignore.File), scaffold.Private(os.DirFS(dir))
	if _, err := os.Lstat(file); errors.Is(err, fs.ErrNotExist) {
		return r.write(file, r.Ignore(private))
	}
	rules, err := ignore.Load(dir)
	if err != nil {
		return err
	}
	sent, err := rules.Overlooked(os.DirFS(dir), private)
	if len(sent) > 0 {
		return &api.Error{Code: api.CodeConflict, Message: file + " lets private files into the package, so nothing was written",
			Hint: "Add these lines to it, with ! before those that the service needs:\n" + strings.Join(sent, "\n")}
	}
	return err
}

func (r *initResult) write(file string, text []byte) error {
	r.Written = append(r.Written, file)
	return durable.WriteFile(file, text, 0o644)
}

func (c *console) stepsAfterInit(g scaffold.Guess, dir string) (steps []string) {
	if strings.HasPrefix(dir, "-") {
		dir = "./" + dir
	}
	word := shellword.Quote(filepath.ToSlash(dir))
	if g.Kind == scaffold.Dockerfile {
		steps = []string{"docker build -t " + g.Service + " " + word, "docker save -o " + word + "/" + scaffold.ImageFile + " " + g.Service}
		word += " --var image=./" + scaffold.ImageFile
	}
	return append(steps, c.hinted("isonomia dev ")+word+"     # try it on this machine, if it runs Linux",
		c.hinted("isonomia deploy ")+word+"  # or run it in your cluster")
}

func (r *initResult) text() string {
	text := fmt.Sprintf("Found %s.\nWrote %s. The service is called %s.\n", r.Found, strings.Join(r.Written, " and "), r.Service)
	if len(r.Notes) > 0 {
		text += "\n- " + strings.Join(r.Notes, "\n- ") + "\n"
	}
	return text + "\nRead the model, and then:\n  " + strings.Join(r.Next, "\n  ") + "\n"
}
