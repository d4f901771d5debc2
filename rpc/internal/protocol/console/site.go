package console

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"html/template"
	"io/fs"
	"sync"
)

//go:embed templates static
var embedded embed.FS

// A site is what the embedded files yield. It does not change, so the consoles of a process share it.
type site struct {
	// templates has the layout, the components, and "page/NAME" of each file NAME.html. They are one set, because a set
	// for each page would copy all components, and every garbage collection of the server would scan the copies.
	templates *template.Template
	// assetVersion changes with the static files, which browsers may therefore cache for ever.
	assetVersion string
}

var embeddedSite = sync.OnceValues(loadSite)

// loadSite parses the templates and computes the asset version.
func loadSite() (*site, error) {
	templates, err := template.New("").Funcs(templateFuncs()).ParseFS(embedded, "templates/*")
	if err != nil {
		return nil, err
	}
	assets, err := fs.Glob(embedded, "static/*")
	if err != nil {
		return nil, err
	}
	digest := sha256.New()
	for _, name := range assets {
		text, err := embedded.ReadFile(name)
		if err != nil {
			return nil, err
		}
		digest.Write(text)
	}
	return &site{templates: templates, assetVersion: hex.EncodeToString(digest.Sum(nil)[:6])}, nil
}

// renderPage returns the page that a visit has selected, inside the layout.
func (s *site) renderPage(v *visit) ([]byte, error) {
	var body bytes.Buffer
	for _, name := range []string{"layout-start", "page/" + v.template, "layout-end"} {
		err := s.templates.ExecuteTemplate(&body, name, v)
		if err != nil {
			return nil, err
		}
	}
	return withTokens(body.Bytes()), nil
}
