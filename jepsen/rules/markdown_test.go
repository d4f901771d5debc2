package rules

import (
	"fmt"
	"html"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/extension"
	htmlrenderer "github.com/yuin/goldmark/renderer/html"
)

// A page is a Markdown file as GitHub renders it.
type page struct {
	links   []string
	anchors []string
}

var (
	markdown    = goldmark.New(goldmark.WithExtensions(extension.Table), goldmark.WithRendererOptions(htmlrenderer.WithUnsafe()))
	htmlLink    = regexp.MustCompile(`<(?:a|img)\b[^>]*\s(?:href|src)="([^"]*)"`)
	htmlAnchor  = regexp.MustCompile(`<a\b[^>]*\s(?:id|name)="([^"]*)"`)
	htmlHeading = regexp.MustCompile(`(?s)<h[1-6]\b[^>]*>(.*?)</h[1-6]>`)
	htmlTag     = regexp.MustCompile(`<[^>]*>`)
	notInSlug   = regexp.MustCompile(`[^\pL\pM\p{Nd}_ -]`)
)

func parsePage(t *testing.T, text string) *page {
	t.Helper()
	var rendered strings.Builder
	if err := markdown.Convert([]byte(text), &rendered); err != nil {
		t.Fatal(err)
	}
	p := &page{links: captures(htmlLink, rendered.String())}
	for _, heading := range captures(htmlHeading, rendered.String()) {
		p.addHeading(html.UnescapeString(htmlTag.ReplaceAllString(heading, "")))
	}
	p.anchors = append(p.anchors, captures(htmlAnchor, rendered.String())...)
	return p
}

// addHeading adds the anchor that GitHub gives a heading. Repeated headings are numbered.
func (p *page) addHeading(title string) {
	slug := strings.ReplaceAll(notInSlug.ReplaceAllString(strings.ToLower(title), ""), " ", "-")
	anchor := slug
	for n := 1; slices.Contains(p.anchors, anchor); n++ {
		anchor = fmt.Sprintf("%s-%d", slug, n)
	}
	p.anchors = append(p.anchors, anchor)
}

// captures returns the first group of every match.
func captures(pattern *regexp.Regexp, text string) []string {
	var groups []string
	for _, m := range pattern.FindAllStringSubmatch(text, -1) {
		groups = append(groups, m[1])
	}
	return groups
}

func TestParsePage(t *testing.T) {
	got := parsePage(t, strings.Join([]string{
		"# What's `user_id`?",
		"## Größe & [cost](a.md) in 0.4",
		"## Limits",
		"### Limits",
		"```sh\n# a comment\n[no](code.md)\n```",
		"`[no](span.md)`, [two\nlines](b.md#c \"title\"), ![picture](d.png), [reference]",
		"[reference]: #limits",
		`<a id="old"></a><img width="1" src="e.png">`,
	}, "\n\n"))
	want := &page{
		links:   []string{"a.md", "b.md#c", "d.png", "#limits", "e.png"},
		anchors: []string{"whats-user_id", "größe--cost-in-04", "limits", "limits-1", "old"},
	}
	if diff := cmp.Diff(want, got, cmp.AllowUnexported(page{})); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}
