package console

import (
	"errors"
	"html/template"
	"io"
	"path"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"
)

// A second definition would silently replace the first.
func TestEachTemplateIsDefinedOnce(t *testing.T) {
	definition := regexp.MustCompile(`\{\{-? *(?:define|block) "([^"]+)"`)
	definedIn := map[string]string{}
	entries, err := embedded.ReadDir("templates")
	if err != nil {
		t.Fatal(err)
	}
	for _, entry := range entries {
		file := entry.Name()
		text, err := embedded.ReadFile(path.Join("templates", file))
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range definition.FindAllStringSubmatch(string(text), -1) {
			if other := definedIn[match[1]]; other != "" {
				t.Errorf("%s and %s both define %q", other, file, match[1])
			}
			definedIn[match[1]] = file
		}
		page, isPage := strings.CutSuffix(file, ".html")
		if isPage && definedIn["page/"+page] != file {
			t.Errorf("%s does not define page/%s", file, page)
		}
	}
}

func liveHeapBytes() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// usedSite returns a new site that has executed every page.
func usedSite(t *testing.T) *site {
	site, err := loadSite()
	if err != nil {
		t.Fatal(err)
	}
	var rendering sync.WaitGroup
	for _, page := range site.templates.Templates() {
		if !strings.HasPrefix(page.Name(), "page/") {
			continue
		}
		rendering.Go(func() {
			// The first execution adds the escaping. It may then fail for lack of data.
			err := page.Execute(io.Discard, nil)
			if _, ok := errors.AsType[*template.Error](err); ok {
				t.Errorf("%s cannot be escaped: %v", page.Name(), err)
			}
		})
	}
	rendering.Wait()
	return site
}

func TestAllPagesTogetherKeepLittleMemory(t *testing.T) {
	const maxBytes = 6 << 20
	before := liveHeapBytes()
	site := usedSite(t)
	kept := liveHeapBytes() - before
	if kept > maxBytes {
		t.Errorf("the templates keep %d bytes, want at most %d", kept, maxBytes)
	}
	runtime.KeepAlive(site)
}

// html/template copies a component for each context other than text. If another page has used it as text before, the
// copy keeps that escaping too, so the output would depend on the order of the visits.
func TestNoComponentIsUsedBothAsTextAndInATag(t *testing.T) {
	templates := usedSite(t).templates
	copies := regexp.MustCompile(`([\w-]+)\$htmltemplate_`).FindAllStringSubmatch(templates.DefinedTemplates(), -1)
	if len(copies) == 0 {
		t.Fatal("found no copies: html/template has changed their names")
	}
	for _, match := range copies {
		original := templates.Lookup(match[1])
		if strings.Contains(original.Tree.Root.String(), "_html_template_") {
			t.Errorf("%q is used in both contexts: define one component for each", original.Name())
		}
	}
}
