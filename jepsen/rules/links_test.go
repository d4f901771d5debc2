package rules

import (
	"fmt"
	"io/fs"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A link is a file or directory, relative to the repository's root, with an optional anchor.
type link struct{ file, anchor string }

// A linkChecker resolves links. It parses each page once.
type linkChecker struct {
	t     *testing.T
	pages map[string]*page
}

func newLinkChecker(t *testing.T) *linkChecker {
	return &linkChecker{t: t, pages: map[string]*page{}}
}

func isMarkdown(name string) bool { return path.Ext(name) == ".md" }

func (c *linkChecker) page(name string) *page {
	if c.pages[name] == nil {
		c.pages[name] = parsePage(c.t, fileText(c.t, name))
	}
	return c.pages[name]
}

// relativeLinks returns the targets of a page's relative links and images.
func (c *linkChecker) relativeLinks(name string) []link {
	var links []link
	for _, destination := range c.page(name).links {
		u, err := url.Parse(destination)
		if err != nil {
			c.t.Errorf("%s: %v", name, err)
			continue
		}
		if u.IsAbs() {
			continue
		}
		target := link{file: name, anchor: u.Fragment}
		if u.Path != "" {
			target.file = path.Join(path.Dir(name), u.Path)
		}
		links = append(links, target)
	}
	return links
}

// check returns an error if the file or the anchor does not exist. A directory has the anchors of its README.
func (c *linkChecker) check(l link) error {
	info, err := fs.Stat(repository, l.file)
	switch {
	case err != nil:
		return fmt.Errorf("%s does not exist", l.file)
	case l.anchor == "":
		return nil
	case info.IsDir():
		return c.check(link{file: path.Join(l.file, "README.md"), anchor: l.anchor})
	case isMarkdown(l.file) && !slices.Contains(c.page(l.file).anchors, l.anchor):
		return fmt.Errorf("%s has no heading #%s", l.file, l.anchor)
	}
	return nil
}

const (
	docsFilePattern = `([\w/-]+\.(?:md|png|py))\b`
	anchorPattern   = `(?:#([\w-]+))?`
)

// mentionForms are the ways in which any text names a file of the repository. A pattern captures the anchor, and the
// path below dir. It is tried only on lines that contain the marker, which is much faster.
var mentionForms = []struct {
	marker, dir string
	pattern     *regexp.Regexp
}{
	{"docs/", "docs", regexp.MustCompile(`(?:^|[^\w/-]|\./|\\n)docs/` + docsFilePattern + anchorPattern)},
	{"/usr/share/doc/", "docs", regexp.MustCompile(`/usr/share/doc/memory-graph/` + docsFilePattern + anchorPattern)},
	{"/main/", ".", regexp.MustCompile(`/llm-memory-graph/(?:blob/|tree/|raw/)?main/([\w./-]*\w)/?` + anchorPattern)},
}

func mentions(text string) []link {
	var links []link
	for line := range strings.Lines(text) {
		for _, form := range mentionForms {
			if !strings.Contains(line, form.marker) {
				continue
			}
			for _, m := range form.pattern.FindAllStringSubmatch(line, -1) {
				links = append(links, link{file: path.Join(form.dir, m[1]), anchor: m[2]})
			}
		}
	}
	return links
}

// hasLinks reports whether a file's links are checked. Test data has arbitrary paths, except in its README.
func hasLinks(name string) bool {
	return !strings.Contains(name, "/testdata/") || path.Base(name) == "README.md"
}

func TestLinksLeadSomewhere(t *testing.T) {
	c := newLinkChecker(t)
	checked := map[string]int{}
	walkExcept(t, notCommitted, func(name string) {
		if !hasLinks(name) {
			return
		}
		text := fileText(t, name)
		if strings.ContainsRune(text, 0) { // a binary file
			return
		}
		links := mentions(text)
		if isMarkdown(name) {
			links = append(links, c.relativeLinks(name)...)
		}
		checked[path.Ext(name)] += len(links)
		for _, l := range links {
			if err := c.check(l); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
	for _, extension := range []string{".md", ".go", ".yaml", ".service"} {
		if checked[extension] == 0 {
			t.Errorf("no %s file has a link: this test no longer finds them", extension)
		}
	}
}

func TestTheIndexListsEveryPage(t *testing.T) {
	const index = "docs/README.md"
	listed := map[string]bool{index: true}
	for _, l := range newLinkChecker(t).relativeLinks(index) {
		listed[l.file] = true
	}
	walk(t, func(name string) {
		isPage := within(name, "docs") && isMarkdown(name)
		if isPage && !listed[name] {
			t.Errorf("%s does not link to %s", index, name)
		}
	})
}

func TestMentions(t *testing.T) {
	want := link{file: "docs/DEPLOYMENT_RUNBOOK.md", anchor: "full-disk"}
	const tail = "DEPLOYMENT_RUNBOOK.md#full-disk."
	for _, prefix := range []string{
		"docs/", "see (docs/", `"../../docs/`, `text\ndocs/`, "file:/usr/share/doc/memory-graph/", "https://" + modulePath + "/blob/main/docs/",
	} {
		if got := mentions(prefix + tail); !slices.Equal(got, []link{want}) {
			t.Errorf("%s: got %v, want %v", prefix, got, want)
		}
	}
	if got := mentions("https://example.com/other/blob/main/docs/" + tail); len(got) > 0 {
		t.Errorf("another repository's URL gives %v", got)
	}
}

func TestBrokenLinksAreDetected(t *testing.T) {
	c := newLinkChecker(t)
	for _, l := range []link{
		{file: "absent.md"},
		{file: "../README.md"},
		{file: "README.md", anchor: "absent"},
		{file: "docs", anchor: "absent"},
	} {
		if c.check(l) == nil {
			t.Errorf("%v passes", l)
		}
	}
}
