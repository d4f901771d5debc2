package console

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

func addTestWork(l *workList, tenant, number int) (*work, error) {
	id := fmt.Sprint(tenant, number)
	return l.add(&work{id: id, tasks: id, tenant: fmt.Sprint(tenant), done: make(chan struct{}), stop: func() {}})
}

func TestRunningWorkIsBounded(t *testing.T) {
	var l workList
	const fullTenants = maxRunning / maxRunningPerTenant
	for tenant := range fullTenants + 1 {
		for number := range maxRunningPerTenant + 1 {
			_, err := addTestWork(&l, tenant, number)
			refused := tenant == fullTenants || number == maxRunningPerTenant
			if hasStatus(err, http.StatusTooManyRequests) != refused {
				t.Errorf("work %d of tenant %d: %v", number, tenant, err)
			}
		}
	}
}

func TestResultsAreBoundedAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var l workList
		for tenant := range 10 {
			for number := range 2 * maxKeptPerTenant {
				w, err := addTestWork(&l, tenant, number)
				if err != nil {
					t.Fatal(err)
				}
				if tenant+number > 0 {
					l.finish(w, nil, "")
				}
			}
		}
		if len(l.all) != maxKept || len(l.of("9")) != maxKeptPerTenant {
			t.Errorf("kept %d results, and %d of the last tenant", len(l.all), len(l.of("9")))
		}
		time.Sleep(keepResultFor + time.Second)
		if len(l.of("0")) != 1 || len(l.all) != 1 {
			t.Errorf("kept %d, want only the running work", len(l.all))
		}
	})
}
