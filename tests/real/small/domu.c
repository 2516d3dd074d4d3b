/* A PVH domU without an operating system. It needs 8 MiB and starts at once.
 *
 * It counts: block N and block 0 of its disk get "beat N LIFE", and when both writes are confirmed it says "NAME beat N LIFE" on
 * Xen's own console, which outlasts the power of the Dom0. LIFE is a number that it draws at each start. It never flushes.
 * It speaks xenstore and blkif itself, and obeys suspend, poweroff and reboot.
 * With more than one vCPU it never sleeps: all of them keep rewriting 4 MiB. */
#include <stdint.h>

/* The note is XEN_ELFNOTE_PHYS32_ENTRY. */
__asm__(".section .note.Xen, \"a\", @note\n"
        ".balign 4\n"
        ".long 4, 4, 18\n"
        ".asciz \"Xen\"\n"
        ".long _start\n"
        ".bss\n"
        ".space 8192\n"
        "stack:\n"
        ".text\n"
        ".globl _start\n"
        "_start: mov $stack, %esp\n"
        "call run");

#define VBD "device/vbd/51712/"
enum { SELF = 0x7ff0, XVDA = 51712, CONNECTED = '4' };
enum { GRANTS_FRAME = 0x2000, RING_FRAME = 0x200, DATA_FRAME = 0x201, RING_GRANT = 8, DATA_GRANT = 9 };
enum { MEMORY_OP = 12, ADD_TO_PHYSMAP = 7, GRANT_TABLE = 1 };
enum { VCPU_OP = 24, INITIALISE = 0, UP = 1, GET_RUNSTATE = 4 };
enum { SCHED_OP = 29, YIELD = 0, SHUTDOWN = 2, POLL = 3 };
enum { EVENT_OP = 32, SEND = 4, ALLOC_UNBOUND = 6 };
enum { HVM_OP = 34, GET_PARAM = 1, STORE_FRAME = 1, STORE_PORT = 2 };
enum { POWEROFF, REBOOT, SUSPEND };
enum { XS_READ = 2, XS_WATCH = 4, XS_WRITE = 11, XS_EVENT = 15, XS_ERROR = 16 };
enum { READ, WRITE };
enum { BUSY_BEGIN = 3 << 20, BUSY_END = 7 << 20, MOST_VCPUS = 8 };

static volatile struct {
    char out[1024], in[1024];
    uint32_t out_read, out_written, in_read, in_written;
} *store;
static volatile struct {
    uint32_t asked, wake_them, answered, wake_us, pad[12], slot[32][28];
} *const ring = (void *)(RING_FRAME << 12);
static char *const data = (void *)(DATA_FRAME << 12);
static uint32_t store_port, disk_port, has_event, life, is_busy;
static char answer[256], name[64];

static int hypercall(int number, int command, void *a, void *b) {
    __asm__ volatile("vmmcall" : "+a"(number), "+b"(command), "+c"(a), "+d"(b)::"memory");
    return number;
}

static void notify(uint32_t port) {
    hypercall(EVENT_OP, SEND, &port, 0);
}

static uint32_t parameter(uint32_t index) {
    uint32_t request[4] = { SELF, index };
    hypercall(HVM_OP, GET_PARAM, request, 0);
    return request[2];
}

/* Fills a page with bytes that cannot be compressed. */
static void rewrite_a_page(void) {
    static uint32_t pages;
    uint32_t n = pages++;
    volatile uint32_t *page = (void *)(BUSY_BEGIN + (n << 12) % (BUSY_END - BUSY_BEGIN));
    for (int i = 0; i < 1024; i++) page[i] = n = n * 1664525 + 1013904223;
}

static void keep_rewriting(void) {
    for (;;) rewrite_a_page();
}

static void start_other_vcpus(void) {
    static char stacks[MOST_VCPUS][1024];
    for (uint32_t vcpu = 1; vcpu < MOST_VCPUS; vcpu++) {
        /* vcpu_hvm_context, for flat 32-bit segments. */
        struct {
            uint32_t mode, pad, before_esp[4], esp, after_esp[3], eip, eflags, cr0, cr3, cr4, pad1, efer[2];
            uint32_t bases[5], limits[5];
            uint16_t rights[8];
        } context = {
            .esp = (uint32_t)&stacks[vcpu][1008], .eip = (uint32_t)keep_rewriting, .eflags = 2, .cr0 = 0x11,
            .limits = { ~0u, ~0u, ~0u, ~0u, 0x67 }, .rights = { 0xc9b, 0xc93, 0xc93, 0xc93, 0x8b },
        };
        if (hypercall(VCPU_OP, INITIALISE, (void *)vcpu, &context) != 0) return;
        hypercall(VCPU_OP, UP, (void *)vcpu, 0);
        is_busy = 1;
    }
}

/* Its only clock is the time at which Xen last scheduled it. A busy one counts two million cycles as a millisecond. */
static void nap(uint32_t ms) {
    if (is_busy) {
        uint64_t began = __builtin_ia32_rdtsc();
        while (__builtin_ia32_rdtsc() - began < ms * 2000000ull) rewrite_a_page();
        return;
    }
    static struct { int state; uint64_t since, times[4]; } vcpu;
    hypercall(VCPU_OP, GET_RUNSTATE, 0, &vcpu);
    struct { void *ports; uint32_t count; uint64_t until; } poll = { &disk_port, 0, vcpu.since + ms * 1000000ull };
    hypercall(SCHED_OP, POLL, &poll, 0);
    hypercall(SCHED_OP, YIELD, 0, 0);
}

static uint32_t length(const char *text) {
    uint32_t n = 0;
    while (text[n]) n++;
    return n;
}

/* Returns the new end of the text, as the next two do. */
static char *append(char *to, const char *text) {
    while ((*to = *text++)) to++;
    return to;
}

static char *append_number(char *to, uint32_t n) {
    if (n > 9) to = append_number(to, n / 10);
    *to++ = '0' + n % 10;
    *to = 0;
    return to;
}

static char *append_record(char *to, const char *word, uint32_t n) {
    to = append(append(to, word), " ");
    to = append(append_number(to, n), " ");
    return append(append_number(to, life), "\n");
}

static void say(const char *word, uint32_t n) {
    char line[128];
    append_record(append(append(line, name), " "), word, n);
    for (char *c = line; *c; c++) __asm__ volatile("outb %0, $0xe9" ::"a"(*c));
}

static void put(const void *from, uint32_t n) {
    for (const char *c = from; n--; c++) {
        store->out[store->out_written % 1024] = *c;
        store->out_written++;
    }
}

static void get(void *to, uint32_t n) {
    for (char *c = to; n--; c++) {
        while (store->in_read == store->in_written) nap(30);
        *c = store->in[store->in_read % 1024];
        store->in_read++;
    }
}

/* Reads one message of xenstore into answer, and returns its type. */
static uint32_t receive(void) {
    uint32_t head[4];
    get(head, sizeof head);
    get(answer, head[3]);
    answer[head[0] == XS_ERROR ? 0 : head[3]] = 0;
    has_event |= head[0] == XS_EVENT;
    return head[0];
}

static char *ask(uint32_t type, const char *path, const char *value) {
    uint32_t path_size = length(path) + 1;
    uint32_t value_size = length(value) + (type == XS_WATCH);
    uint32_t head[4] = { type, 0, 0, path_size + value_size };
    put(head, sizeof head);
    put(path, path_size);
    put(value, value_size);
    notify(store_port);
    while (receive() == XS_EVENT) {}
    return answer;
}

static void grant_to_dom0(uint32_t reference, uint32_t frame) {
    volatile uint32_t (*grants)[2] = (void *)(GRANTS_FRAME << 12);
    grants[reference][1] = frame;
    grants[reference][0] = 1;
}

static void connect_disk(void) {
    char number[16], backend_state[128];
    uint32_t map[4] = { SELF, GRANT_TABLE, 0, GRANTS_FRAME };
    uint32_t channel[2] = { SELF };
    hypercall(MEMORY_OP, ADD_TO_PHYSMAP, map, 0);
    grant_to_dom0(RING_GRANT, RING_FRAME);
    grant_to_dom0(DATA_GRANT, DATA_FRAME);
    ring->asked = ring->answered = 0;
    ring->wake_them = ring->wake_us = 1;
    hypercall(EVENT_OP, ALLOC_UNBOUND, channel, 0);
    disk_port = channel[1];
    append_number(number, disk_port);
    ask(XS_WRITE, VBD "event-channel", number);
    append_number(number, RING_GRANT);
    ask(XS_WRITE, VBD "ring-ref", number);
    ask(XS_WRITE, VBD "protocol", "x86_64-abi");
    ask(XS_WRITE, VBD "state", "3");
    append(append(backend_state, ask(XS_READ, VBD "backend", "")), "/state");
    while (*ask(XS_READ, backend_state, "") != CONNECTED) nap(300);
    ask(XS_WRITE, VBD "state", "4");
}

/* Connects at the start, and after each suspension. After a cancelled one the disk is still connected. */
static void connect(void) {
    store = (void *)(parameter(STORE_FRAME) << 12);
    store_port = parameter(STORE_PORT);
    ask(XS_WATCH, "control/shutdown", "s");
    if (*ask(XS_READ, VBD "state", "") != CONNECTED) connect_disk();
}

/* Reads or writes one block of 512 bytes, and returns whether that was confirmed. */
static int transfer(uint32_t operation, uint32_t block) {
    volatile uint32_t *slot = ring->slot[ring->asked % 32];
    for (int i = 0; i < 8; i++) slot[i] = 0;
    slot[0] = operation | 1 << 8 | (uint32_t)XVDA << 16;
    slot[4] = block;
    slot[6] = DATA_GRANT;
    __asm__ volatile("" ::: "memory");
    ring->asked++;
    notify(disk_port);
    while (ring->answered != ring->asked) nap(100);
    return slot[2] >> 16 == 0;
}

static void obey(void) {
    while (store->in_read != store->in_written) receive();
    if (!has_event) return;
    has_event = 0;
    char request = *ask(XS_READ, "control/shutdown", "");
    if (!request) return;
    ask(XS_WRITE, "control/shutdown", "");
    /* This takes the event of that write out of the ring. */
    ask(XS_READ, "control/shutdown", "");
    uint32_t reason = POWEROFF;
    if (request == 's') reason = SUSPEND;
    if (request == 'r') reason = REBOOT;
    hypercall(SCHED_OP, SHUTDOWN, &reason, 0);
    connect();
}

static void rest(void) {
    for (int i = 0; i < 2; i++) {
        nap(700);
        obey();
    }
}

void run(void) {
    uint32_t last = 0;
    life = __builtin_ia32_rdtsc();
    connect();
    append(name, ask(XS_READ, "name", ""));
    while (!transfer(READ, 0)) {
        say("error", 0);
        rest();
    }
    for (char *c = data + length("beat "); *c >= '0' && *c <= '9'; c++) last = last * 10 + *c - '0';
    say("up", last);
    start_other_vcpus();
    for (;;) {
        for (int i = 0; i < 512; i++) data[i] = 0;
        append_record(data, "beat", last + 1);
        if (transfer(WRITE, last + 1) && transfer(WRITE, 0)) say("beat", ++last);
        else say("error", last + 1);
        rest();
    }
}
