// Passes Ethernet frames between two TAP devices, as a slow, lossy or narrow link would.
//
// Usage: link TAP TAP PORT DELAY LOSS RATE QUEUE
//
// DELAY and QUEUE are in seconds, LOSS is a probability, and RATE is in bits per second, or 0 for no
// limit. They apply to each direction, and unless PORT is 0, only to frames with that TCP port.
// The program prints a line once the devices exist. They disappear when it ends.
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

enum { CAPACITY = 8192, ETHERNET_HEADER = 14 };

struct frame {
    double due;
    ssize_t size;
    unsigned char bytes[1600];
};

struct direction {
    int from, to;
    // The time at which the link has sent everything in its queue.
    double idle_at;
    size_t head, tail;
    struct frame frames[CAPACITY];
};

static int port;
static double delay, loss, rate, queue;

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static int open_tap(const char *name) {
    struct ifreq request = {.ifr_flags = IFF_TAP | IFF_NO_PI};
    snprintf(request.ifr_name, IFNAMSIZ, "%s", name);
    int fd = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
    if (fd < 0 || ioctl(fd, TUNSETIFF, &request) < 0) {
        perror("cannot create a TAP device");
        exit(1);
    }
    return fd;
}

static int is_affected(const struct frame *frame) {
    const unsigned char *ip = frame->bytes + ETHERNET_HEADER;
    const unsigned char *tcp = ip + 4 * (ip[0] & 15);
    int is_tcp = frame->bytes[12] == 8 && frame->bytes[13] == 0 && ip[9] == 6;
    return !port || (is_tcp && ((tcp[0] << 8 | tcp[1]) == port || (tcp[2] << 8 | tcp[3]) == port));
}

// A device that is down refuses the frame, which is then lost.
static void forward(const struct direction *way, const struct frame *frame) {
    (void)!write(way->to, frame->bytes, frame->size);
}

static void receive(struct direction *way) {
    struct frame frame;
    while ((frame.size = read(way->from, frame.bytes, sizeof frame.bytes)) > 0) {
        double arrival = now();
        double start = way->idle_at > arrival ? way->idle_at : arrival;
        if (!is_affected(&frame)) {
            forward(way, &frame);
        } else if (drand48() >= loss && start - arrival <= queue && way->tail - way->head < CAPACITY) {
            way->idle_at = start + (rate ? 8 * frame.size / rate : 0);
            frame.due = way->idle_at + delay;
            way->frames[way->tail++ % CAPACITY] = frame;
        }
    }
}

// Forwards the frames that are due. Returns the seconds until the next one is, or at most 1.
static double deliver(struct direction *way) {
    for (; way->head < way->tail; way->head++) {
        const struct frame *frame = &way->frames[way->head % CAPACITY];
        double wait = frame->due - now();
        if (wait > 0) {
            return wait < 1 ? wait : 1;
        }
        forward(way, frame);
    }
    return 1;
}

int main(int count, char **arguments) {
    static struct direction out, in;
    if (count != 8) {
        fputs("usage: link TAP TAP PORT DELAY LOSS RATE QUEUE\n", stderr);
        return 2;
    }
    out.from = in.to = open_tap(arguments[1]);
    out.to = in.from = open_tap(arguments[2]);
    port = atoi(arguments[3]);
    delay = atof(arguments[4]);
    loss = atof(arguments[5]);
    rate = atof(arguments[6]);
    queue = atof(arguments[7]);
    srand48(getpid());
    puts("ready");
    fflush(stdout);

    struct pollfd devices[] = {{.fd = out.from, .events = POLLIN}, {.fd = in.from, .events = POLLIN}};
    for (;;) {
        receive(&out);
        receive(&in);
        double wait_out = deliver(&out), wait_in = deliver(&in);
        poll(devices, 2, 1 + 1000 * (wait_out < wait_in ? wait_out : wait_in));
    }
}
