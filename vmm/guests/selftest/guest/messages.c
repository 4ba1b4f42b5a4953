// Interrupts between vCPUs. Each sends the next one to another when the last has arrived there, and goes on meanwhile.
#include "guest.h"

#define DOUBT 100 // rounds

// Proves that an interrupt is lost, without a clock: its receiver has since taken one of lower priority that was sent later. Of
// two such, as another vCPU's may have been half done when we began to count.
bool is_lost(struct cpu *c, struct cpu *to, struct wait *w)
{
	if (c->report.rounds - w->round < DOUBT)
		return false;
	u64 probes = to->probes;
	if (!w->doubted) {
		w->doubted = true;
		w->probes = probes;
	} else if (probes - w->probes >= 2) {
		return true;
	}
	apic_send(to, VECTOR_PROBE);
	return false;
}

// How many interrupts may be on their way from one vCPU to another at a time: each has a vector of its own.
static u32 channels(void) { return report.cpus <= MAX_CPUS / 4 ? 4 : 1; }

void messages_check(struct cpu *c)
{
	struct cpu *to = &cpus[random(c) % report.cpus];
	u32 channel = random(c) % channels();
	struct message *m = &c->to[to->id * channels() + channel];
	u8 vector = (u8)(VECTOR_MESSAGE + c->id * channels() + channel);
	if (m->received != m->sent) {
		if (is_lost(c, to, &m->wait) && m->received != m->sent) {
			fail(FAIL_LOST, to->id, m->sent, vector);
			m->received = m->sent;
		}
		return;
	}
	m->wait = (struct wait){.round = c->report.rounds};
	m->sent++;
	apic_send(to, vector);
}

void messages_take(struct cpu *c, u32 n)
{
	u64 from = n / channels();
	struct message *m = &cpus[from].to[c->id * channels() + n % channels()];
	u64 received = m->received + 1;
	m->received = received;
	if (received > m->sent)
		fail(FAIL_DOUBLED, from, m->sent, received);
	c->report.count[CHECK_INTERRUPTS]++;
}
