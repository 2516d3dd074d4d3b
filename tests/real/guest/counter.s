# The HVM domU: a boot image for a CD that counts as domu-init does, through the BIOS and so on qemu's emulated disk and serial port.
# It has no Xen drivers: without its qemu it stands still. Linux would take five times as long to boot here.
	.code16
	.set BLOCK, 0x9000
	.set SERIAL, 0x3f8

	.globl _start
_start:	ljmp $0, $begin
begin:	xor %ax, %ax
	mov %ax, %ds
	mov %ax, %es
	mov %ax, %ss
	mov $0x7c00, %sp
	cld
	sti
	call resume

beat:	incw count
	call fill_block
	mov count, %ax
	call write_block
	xor %ax, %ax
	call write_block
	mov $BLOCK, %si
	call print
	# The timer ticks 18 times a second.
	mov $18, %cx
1:	hlt
	loop 1b
	jmp beat

# Goes on behind the number in block 0, and says so.
resume:	mov $request, %si
	mov $0x4200, %ax
	mov $0x80, %dl
	int $0x13
	mov $born, %si
	call print
	mov $none, %si
	cmpb $0, BLOCK
	je print
	mov $BLOCK + 5, %si
	xor %ax, %ax
1:	lodsb
	sub $'0', %al
	jb 2f
	imul $10, count, %bx
	add %ax, %bx
	mov %bx, count
	jmp 1b
2:	mov $BLOCK + 5, %si
	jmp print

# "beat N", a newline, and zeros.
fill_block:
	mov $BLOCK, %di
	mov $512, %cx
	xor %al, %al
	rep stosb
	mov $BLOCK, %di
	mov $prefix, %si
	mov $5, %cx
	rep movsb
	mov count, %ax
	mov $10, %bx
1:	xor %dx, %dx
	div %bx
	push %dx
	inc %cx
	test %ax, %ax
	jnz 1b
2:	pop %ax
	add $'0', %al
	stosb
	loop 2b
	movb $'\n', (%di)
	ret

# To block %ax of the first disk.
write_block:
	mov %ax, number
	movw $1, blocks
	mov $request, %si
	mov $0x4300, %ax
	mov $0x80, %dl
	int $0x13
	mov $failed, %si
	jc print
	ret

# The text at %si, up to a zero. Xen hands a string instruction to qemu as one request, and suspends the domU only between requests.
# Byte by byte, a migration could leave half of the line in each Dom0's log.
print:	mov %si, %di
	xor %al, %al
	mov $-1, %cx
	repne scasb
	not %cx
	dec %cx
	mov $SERIAL, %dx
	rep outsb
	ret

prefix:	.ascii "beat "
born:	.asciz "up, last beat on disk: "
none:	.asciz "none\n"
failed:	.asciz "WRITE FAILED\n"
count:	.word 0
request: .word 16
blocks:	.word 1
	.word BLOCK, 0
number:	.quad 0
	.org 2048
