package deploy_test

import (
	"bytes"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"
)

// TestAlertsGoOffWhenTheyShould asks promtool, which comes with Prometheus.
func TestAlertsGoOffWhenTheyShould(t *testing.T) {
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool is not installed: ", err)
	}
	args := []string{
		"test", "rules", "prometheus/alerts.test.yaml", "prometheus/usage-alerts.test.yaml", "prometheus/usage-alerts-week.test.yaml",
	}
	if out, err := exec.CommandContext(t.Context(), promtool, args...).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestAlertsAskForMetricsThatThereAre, and say what is wrong.
func TestAlertsAskForMetricsThatThereAre(t *testing.T) {
	text, err := os.ReadFile("prometheus/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	documented, err := os.ReadFile("../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	var rules struct {
		Groups []struct {
			Name  string
			Rules []struct {
				Alert, Record, Expr string
				For                 time.Duration
				Labels, Annotations map[string]string
			}
		}
	}
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	decoder.KnownFields(true)
	if err := decoder.Decode(&rules); err != nil {
		t.Fatal(err)
	}
	seen := 0
	var recorded []string
	for _, group := range rules.Groups {
		for _, rule := range group.Rules {
			seen++
			if rule.Record != "" {
				recorded = append(recorded, rule.Record)
			}
			complete := rule.Alert != "" && rule.For != 0 && rule.Labels["severity"] != "" && rule.Annotations["summary"] != ""
			if rule.Record == "" && !complete || strings.Count(rule.Expr, "(") != strings.Count(rule.Expr, ")") {
				t.Errorf("%s is no whole rule: %+v", group.Name, rule)
			}
			names := regexp.MustCompile(`(?:\w+:)?memory_graph_([\w:]+)`).FindAllStringSubmatch(rule.Expr, -1)
			if len(names) == 0 {
				t.Errorf("%s asks for nothing of ours", rule.Alert)
			}
			for _, name := range names {
				if !slices.Contains(recorded, name[0]) && !bytes.Contains(documented, []byte("`"+name[1]+"`")) {
					t.Errorf("%s: %s is no metric of docs/reference/metrics.md", rule.Alert, name[0])
				}
			}
		}
	}
	if seen == 0 {
		t.Error("there is no alert")
	}
}
