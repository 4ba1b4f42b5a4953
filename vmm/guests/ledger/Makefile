# make          builds ledger.elf, byte for byte the same wherever the compilers of toolchain.txt are
# make host     builds the hosted programs for the tests, with sanitizers
# OUT=DIR       builds into DIR
CC = gcc
OUT = .

CORE = $(addprefix core/, text.c hash.c chunk.c net.c tcp.c tcp_output.c tcp_early.c resp.c session.c commands.c store.c \
	journal.c load.c ledger.c)
BARE = bare/entry.S bare/main.c bare/cpu.c bare/serial.c bare/string.c bare/pci.c bare/virtio.c bare/nic.c bare/disk.c
HEADERS = $(wildcard core/*.h bare/*.h host/*.h)

WARN = -Wall -Wextra -Wno-unused-parameter -Werror
# CPL 3 code without SSE: XMM registers never have to be set up, saved or restored.
FLAGS = -std=gnu11 -O2 $(WARN) -ffreestanding -fno-builtin-printf -fno-strict-aliasing -mgeneral-regs-only -mno-red-zone \
	-mcmodel=small -fno-pie -fno-pic -fno-stack-protector -fno-asynchronous-unwind-tables -fcf-protection=none \
	-fno-common -fno-tree-loop-distribute-patterns -march=x86-64 -mtune=generic -g0 -ffile-prefix-map=$(CURDIR)=. -Wno-builtin-declaration-mismatch
LINK = -nostdlib -static -no-pie -Wl,-T,bare/ledger.ld -Wl,--build-id=none -Wl,-z,noexecstack -Wl,-z,max-page-size=4096 -Wl,-s

HOSTFLAGS = -std=gnu11 -g -O1 $(WARN) -fno-omit-frame-pointer -fsanitize=address,undefined -fno-sanitize-recover=all

all: $(OUT)/ledger.elf

$(OUT)/ledger.elf: $(CORE) $(BARE) bare/ledger.ld $(HEADERS) Makefile
	$(CC) $(FLAGS) $(LINK) -o $@ $(CORE) $(BARE)
	@{ $(CC) --version | head -n 1; ld --version | head -n 1; } > $(OUT)/toolchain.txt

host: $(OUT)/ledger-host $(OUT)/ledger-trial

$(OUT)/ledger-host: $(CORE) host/main.c $(HEADERS) Makefile
	$(CC) $(HOSTFLAGS) -o $@ $(CORE) host/main.c

$(OUT)/ledger-trial: $(CORE) host/trial.c $(HEADERS) Makefile
	$(CC) $(HOSTFLAGS) -o $@ $(CORE) host/trial.c

.PHONY: all host
