package quorate

import (
	"container/list"
	"sync"
)

const maxDoubts = 10_000

// doubts has the latest holds, voids and grants for which an attempt of an earlier call may still arrive.
type doubts struct {
	mu        sync.Mutex
	order     list.List
	resources map[string]*list.Element
}

func resourceOf(kind, name, id string) string {
	return kind + digits(int64(len(name))) + ":" + name + id
}

func (d *doubts) has(resource string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.resources[resource] != nil
}

func (d *doubts) set(resource string, isInDoubt bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if element := d.resources[resource]; element != nil {
		d.remove(element)
	}
	if !isInDoubt {
		return
	}
	if d.resources == nil {
		d.resources = map[string]*list.Element{}
	}
	if d.resources[resource] = d.order.PushBack(resource); d.order.Len() > maxDoubts {
		d.remove(d.order.Front())
	}
}

func (d *doubts) remove(element *list.Element) { delete(d.resources, d.order.Remove(element).(string)) }
