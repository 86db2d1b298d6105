package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
	"github.com/isonomia-mesh/isonomia/node/client/pack"
)

type imagesOptions struct {
	system         string
	quiet, noCheck bool
	format         outputFormat
	insecure       []string
}

func newImagesCommand(c *console) *cobra.Command {
	var o imagesOptions
	cmd := &cobra.Command{
		Use:   "images [SERVICE...]",
		Short: "List each service's image, and check for newer images",
		Long: "List the tag, digest and age of the image that each service runs. The command also queries the registries from this machine,\n" +
			"to see whether a tag now points to a different image, and whether tags with a higher version exist. It downloads no image,\n" +
			"and changes nothing.",
		Example:           "  isonomia images\n  isonomia images --no-check --system shop\n  isonomia images --json | jq '.[] | select(.update.moved) | .service'",
		ValidArgsFunction: completeServices(c),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			if err := o.format.check(); err != nil {
				return err
			}
			rows, err := client.Images(cmd.Context(), o.system)
			if err != nil {
				return err
			}
			if named := compose.ServiceNames(args); len(named) > 0 {
				rows = slices.DeleteFunc(rows, func(row api.ServiceImage) bool { return !slices.Contains(named, row.Service) })
			}
			if !o.noCheck && !o.quiet && o.format == tableFormat {
				c.checkImages(cmd.Context(), client, rows, o)
			}
			return c.printImages(rows, o)
		}),
	}
	systemFlag(cmd, &o.system)
	c.addDockerFlags(cmd)
	addFormatFlag(cmd, &o.format)
	insecureFlag(cmd, &o.insecure)
	cmd.Flags().BoolVarP(&o.quiet, "quiet", "q", false, "print only the digests")
	cmd.Flags().BoolVar(&o.noCheck, "no-check", false, "do not check the registries for newer images")
	return cmd
}

func (c *console) checkImages(ctx context.Context, client *api.Client, rows []api.ServiceImage, o imagesOptions) {
	if c.live && !c.json {
		show := c.display()
		defer show.Close()
		defer show.Meter("asking the registries").End()
	}
	pack.CheckUpdates(ctx, rows, pack.PullOptions{Tags: pack.CacheDir(c.getenv), Insecure: o.insecure, Secret: func(name string) []byte {
		secret, _ := client.RevealSecret(ctx, api.SecretRequest{System: o.system, Name: name}) // without one, the check says how to set it
		return secret.Value
	}})
}

// checkImagesOnNode is the check of the dashboard.
func checkImagesOnNode(ctx context.Context, rows []api.ServiceImage, secret func(name string) []byte) {
	pack.CheckUpdates(ctx, rows, pack.PullOptions{Secret: secret, ForOthers: true})
}

// dockerImageRow is an entry of images --format json.
type dockerImageRow struct {
	ID, ContainerName, Repository, Tag, Platform string
	Created                                      time.Time `json:",omitzero"`
}

func (c *console) printImages(rows []api.ServiceImage, o imagesOptions) error {
	var digests []string
	var inDockersForm []dockerImageRow
	for _, row := range rows {
		name, digest := image.ParseName(row.Name), cmp.Or(row.Digest, row.Package)
		inDockersForm = append(inDockersForm, dockerImageRow{digest, o.system + "-" + row.Service + "-1", name.Repository, name.Tag, row.Platform, row.Created})
		if !slices.Contains(digests, digest) {
			digests = append(digests, digest)
		}
	}
	switch {
	case c.json:
		return printList(c, rows)
	case o.format == jsonFormat:
		return printList(c, inDockersForm)
	case o.quiet:
		for _, digest := range digests {
			fmt.Fprintln(c.out, oneLine(strings.TrimPrefix(digest, "sha256:")))
		}
	case len(rows) == 0:
		fmt.Fprintf(c.out, "No service of system %s runs an image.\n", o.system)
	default:
		fmt.Fprint(c.out, c.renderImages(rows))
	}
	return nil
}

func (c *console) renderImages(rows []api.ServiceImage) string {
	p, width := c.paint(), c.wrapWidth()
	var t table
	t.head(p, "SERVICE", "REPOSITORY", "TAG", "VERSION", "DIGEST", "AGE", "UPDATE")
	var moved, newer bool
	var failures []string
	for _, row := range rows {
		name, age := image.ParseName(row.Name), ""
		if !row.Created.IsZero() {
			age = ago(c.now(), row.Created)
		}
		t.row(plain(cmp.Or(row.Label, row.Service)), plain(cmp.Or(name.Repository, "(not from a registry)")), plain(name.Tag), plain(row.Version),
			plain(image.ShortDigest(cmp.Or(row.Digest, row.Package))), plain(age), describeUpdate(row, p))
		if u := row.Update; u != nil {
			moved = moved || u.Moved != nil && name.Digest == ""
			newer = newer || len(u.NewerTags) > 0 || u.Moved != nil && name.Digest != ""
			if failure := name.String() + ": " + u.Error; u.Error != "" && !slices.Contains(failures, failure) {
				failures = append(failures, failure)
			}
		}
	}
	text := t.render(width)
	if moved || newer || len(failures) > 0 {
		text += "\n"
	}
	if moved {
		text += c.prepare("To deploy the image that a tag now points to: isonomia up --pull always SERVICE\n")
	}
	if newer {
		text += "To switch to a newer tag or digest, write it into the Compose file and deploy again.\n"
	}
	return text + c.prepare(renderWarnings(failures, p, width))
}

func describeUpdate(row api.ServiceImage, p painter) cell {
	u := row.Update
	if u == nil {
		return plain("")
	}
	var found []string
	switch {
	case u.Moved != nil && u.Moved.Version != row.Version && u.Moved.Version != "":
		found = append(found, "the tag is now "+u.Moved.Version)
	case u.Moved != nil:
		found = append(found, "the tag is now "+image.ShortDigest(u.Moved.Digest))
	}
	if len(u.NewerTags) > 0 {
		found = append(found, "newer: "+strings.Join(u.NewerTags, ", "))
	}
	if len(found) > 0 && u.Error != "" {
		found = append(found, "not all was checked")
	}
	switch {
	case len(found) > 0 && image.ParseName(row.Name).Digest != "":
		return cell{"pinned by digest; " + strings.Join(found, "; "), p.yellow}
	case len(found) > 0:
		return cell{strings.Join(found, "; "), p.yellow}
	case u.UpToDate:
		return cell{"up to date", p.green}
	case image.ParseName(row.Name).Tag == "":
		return plain("pinned by digest")
	}
	return cell{"unknown", p.red}
}
